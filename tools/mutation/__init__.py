"""Mutation testing of the code that deletes data or decides access: `make test SUITE=mutation`.

mutmut supplies mutation operators. The runner is our own, because it selects tests by the values that a condition took
in them: most surviving mutants then cost no test run at all.
"""
