"""The HorizontalPodAutoscaler: adjusts the number of pods to their load (KEPs 2, 853, 4951).

`controller.py` reads the metrics, `replica_calculator.py` and `scaling_behavior.py` decide.
"""
