"""The libraries that all expressions of Kubernetes can use."""

from apimachinery import features
from apimachinery.cel.libraries.authorizer import AUTHORIZER
from apimachinery.cel.libraries.lists import LIST_EXTENSIONS, LISTS, SETS
from apimachinery.cel.libraries.named_formats import FORMATS
from apimachinery.cel.libraries.network import NETWORK
from apimachinery.cel.libraries.optionals import OPTIONALS
from apimachinery.cel.libraries.quantities import QUANTITIES
from apimachinery.cel.libraries.standard import STANDARD
from apimachinery.cel.libraries.strings import STRINGS
from apimachinery.cel.library import Library


def available_libraries() -> tuple[Library, ...]:
    """Returns the CEL function libraries that the emulated Kubernetes release offers to all expressions."""
    lists = (LISTS,) if features.is_before("1.35") else (LISTS, LIST_EXTENSIONS)
    return STANDARD, OPTIONALS, AUTHORIZER, STRINGS, *lists, SETS, QUANTITIES, NETWORK, FORMATS
