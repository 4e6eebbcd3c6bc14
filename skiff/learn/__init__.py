"""`skiffctl learn`: exercises in a real cluster that check themselves.

`lesson.py` reads a lesson's folder, `environment.py` plays it in a cluster, `lessons/` has those of the course.
"""
