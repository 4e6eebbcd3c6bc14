"""`skiffctl learn`: self-checking exercises in a real cluster.

`lesson.py` loads a lesson's directory, `environment.py` runs it in a cluster, and `lessons/` holds the course.
"""
