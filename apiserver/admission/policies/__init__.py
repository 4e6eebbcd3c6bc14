"""CEL-based admission: ValidatingAdmissionPolicy, MutatingAdmissionPolicy and match conditions.

`apimachinery.cel` implements the language; this package supplies the variables and acts on the results.
"""
