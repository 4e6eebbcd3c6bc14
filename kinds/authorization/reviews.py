"""Authentication and authorization reviews, and TokenRequests: virtual resources that are never stored."""

from apimachinery.kind import Kind

_RESOURCES = (
    "authentication.k8s.io/v1 selfsubjectreviews SelfSubjectReview c create",
    "authentication.k8s.io/v1 tokenreviews TokenReview c create",
    "authorization.k8s.io/v1 localsubjectaccessreviews LocalSubjectAccessReview n create",
    "authorization.k8s.io/v1 selfsubjectaccessreviews SelfSubjectAccessReview c create",
    "authorization.k8s.io/v1 selfsubjectrulesreviews SelfSubjectRulesReview c create",
    "authorization.k8s.io/v1 subjectaccessreviews SubjectAccessReview c create",
)
REVIEWS = tuple(Kind(line) for line in _RESOURCES)
#: As in `tokenreviews.authentication.k8s.io`.
REVIEW_RESOURCE_NAMES = frozenset(f"{line.split()[1]}.{line.split('/')[0]}" for line in _RESOURCES)

TOKEN_REQUEST = Kind("authentication.k8s.io/v1 tokenrequests TokenRequest n none")
