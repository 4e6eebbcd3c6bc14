"""A known head may come with a body of another length, but only if it says just that length."""

import pytest

from serving.request_head_cache import RequestHead, RequestHeadCache

POST = b"POST /a HTTP/1.1\r\nHost: a\r\n%b\r\n\r\n%b"


def knowing(line: bytes) -> tuple[RequestHeadCache, RequestHead]:
    heads, head = RequestHeadCache(), RequestHead({"headers": [(b"host", b"a"), (b"content-length", b"3")]})
    for _ in range(2):
        heads.add(POST % (line, b"abc"), len(POST % (line, b"")), head)
    assert heads.find(POST % (line, b"def"))[0] is head
    return heads, head


def test_each_request_has_its_own_length() -> None:
    heads, head = knowing(b"Content-Length: 3")
    earlier = head.scope.copy()
    request = POST % (b"Content-Length: 12", b"x" * 12)
    assert heads.find(request) == (head, len(request) - 12)
    assert head.scope["headers"] == [(b"host", b"a"), (b"content-length", b"12")]
    assert earlier["headers"][1] == (b"content-length", b"3"), "that request may still be forwarded"


@pytest.mark.parametrize("known", [b"Content-Length: 3", b"content-length: 3"])
@pytest.mark.parametrize("body", [b"", b"ab", b"abcd"])
def test_length_mismatch_falls_back_to_parser(known: bytes, body: bytes) -> None:
    assert knowing(known)[0].find(POST % (known, body))[0] is None
