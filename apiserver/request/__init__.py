"""HTTP request handling: headers, path, query and body parsing, content negotiation, responses and metrics."""
