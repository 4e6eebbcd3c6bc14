"""The option --kubernetes-version of `skiff dev` and `skiff envtest`."""

import click

from apimachinery import RELEASE, RELEASES, features

kubernetes_version_option = click.option(
    "--kubernetes-version",
    default=RELEASE,
    type=features.parse_version,
    metavar="VERSION",
    show_default=True,
    help=f"Kubernetes version whose API is served: {', '.join(RELEASES)}.",
)
