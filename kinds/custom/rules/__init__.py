"""CEL validation rules of CRDs: compilation, cost estimation and evaluation."""
