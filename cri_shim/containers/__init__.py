"""Creates, starts and stops containers (`containers.py`), and runs additional commands in them (`processes.py`)."""
