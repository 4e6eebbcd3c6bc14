"""FastAPI applications that respond like upstream's components: plain-text errors, and no redirects."""

from http import HTTPStatus

from fastapi import FastAPI, Request, Response
from fastapi.exceptions import RequestValidationError
from fastapi.responses import PlainTextResponse
from starlette.exceptions import HTTPException

NOT_FOUND = "404 page not found\n"


def error_response(code: int, text: str) -> Response:
    return PlainTextResponse(text, code, {"x-content-type-options": "nosniff"})


def create_fastapi_app(title: str) -> FastAPI:
    app = FastAPI(title=title, docs_url=None, redoc_url=None, openapi_url=None, redirect_slashes=False)

    @app.exception_handler(HTTPException)
    async def handle_http_error(request: Request, error: HTTPException) -> Response:
        code = error.status_code
        response = error_response(code, NOT_FOUND if code == 404 else f"{code}: {HTTPStatus(code).phrase}")
        response.headers.update(error.headers or {})
        return response

    @app.exception_handler(RequestValidationError)
    async def handle_validation_error(request: Request, error: RequestValidationError) -> Response:
        field_path = ".".join(str(part) for part in error.errors()[0]["loc"][1:])
        return error_response(400, f"invalid value of {field_path}: {error.errors()[0]['msg']}")

    return app
