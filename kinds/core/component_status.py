"""ComponentStatuses: table columns."""

from apimachinery import Obj
from apimachinery.kind import Kind
from kinds.parts.table_cells import NAME, Cells


def table_row(obj: Obj, now: float) -> Cells:
    for condition in obj.get("conditions") or ():
        if condition.get("type") == "Healthy":
            state = "Healthy" if condition.get("status") == "True" else "Unhealthy"
            return [state, condition.get("message") or "", condition.get("error") or ""]
    return ["Unknown", "", ""]


COMPONENT_STATUS = Kind(
    "v1 componentstatuses ComponentStatus c read short=cs",
    columns=(
        NAME,
        "Status|string||0|Status of the component conditions",
        "Message|string||0|Message of the component conditions",
        "Error|string||0|Error of the component conditions",
    ),
    row=table_row,
)
