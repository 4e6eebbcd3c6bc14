"""Handles `POST /ui/diagnostics`: identifies the user, validates the query, and runs it on a worker."""

import msgspec

from apimachinery import errors
from apiserver.dashboard.diagnostics.pool import WorkerPool
from apiserver.dashboard.diagnostics.protocol import Query, Result
from diagnostics.client import Client
from kubeclient.request_errors import failures

_REVIEWS = "/apis/authentication.k8s.io/v1/selfsubjectreviews"
_REVIEW = b'{"apiVersion": "authentication.k8s.io/v1", "kind": "SelfSubjectReview"}'
_decode_query = msgspec.json.Decoder(Query).decode


async def serve_query(pool: WorkerPool, client: Client, body: bytes) -> Result:
    """Runs the JSON query in `body`. Raises StatusError; anonymous clients never reach a worker."""
    try:
        review = await client.request("POST", _REVIEWS, content=_REVIEW, headers={"Content-Type": "application/json"})
    except errors.StatusError:
        raise
    except failures() as error:
        raise errors.service_unavailable(f"the apiserver is not responding: {error}") from None
    user = msgspec.json.decode(review.content)["status"]["userInfo"]["username"]
    if user == "system:anonymous":
        raise errors.unauthorized()
    try:
        query = _decode_query(body)
    except (msgspec.DecodeError, UnicodeDecodeError, RecursionError) as error:
        raise errors.bad_request(f"invalid query: {error}") from None
    if user.startswith("system:serviceaccount:"):  # a tenant must not get more workers by creating ServiceAccounts
        user = user.rpartition(":")[0]
    return await pool.run(user, client, query)
