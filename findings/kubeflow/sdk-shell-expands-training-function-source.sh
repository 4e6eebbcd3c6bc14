#!/usr/bin/env bash
# kubeflow 0.5.0 (its Python SDK): in the cluster, a training function loses each `$name` in its text, and each \\ becomes a \.
#
# `CustomTrainer(func=train)` puts the text of the function into a shell script, and the shell fills in what looks like a variable
# of its own. So f"${price}" is empty, and split("\\n") splits at other places than it did on the laptop. No error comes up: the
# model learns from other texts. With the container backend, for tests with Docker, the text stays as it is. Put such code into a
# file of the image or into a package that the function imports, and write "$" as chr(36) and "\\" as chr(92) otherwise.
#
# Seen: what a function prints when it is called, and by the command that the SDK puts into the TrainJob, run with bash as in the
# pod.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
python3 -m venv venv
venv/bin/pip install -q --no-compile kubeflow==0.5.0 2>/dev/null
printf '%s' 'a red lamp\na blue chair\na table' > reviews.txt
cat > job.py <<'PY'
import subprocess

from kubeflow.trainer.backends.kubernetes.utils import get_command_using_train_func
from kubeflow.trainer.constants.constants import DEFAULT_COMMAND
from kubeflow.trainer.types.types import Runtime, RuntimeKind, RuntimeTrainer, TrainerType


def train():
    with open("reviews.txt") as file:
        reviews = file.read().split("\\n")
    price = 5
    print(f"{len(reviews)} reviews, {reviews[0]} for ${price}", flush=True)


train()
trainer = RuntimeTrainer(TrainerType.CUSTOM_TRAINER, "plain", "python")
trainer.set_command(DEFAULT_COMMAND)
runtime = Runtime("plain", trainer, RuntimeKind.CLUSTER_TRAINING_RUNTIME)
subprocess.run(get_command_using_train_func(runtime, train, None, [], None), check=True)
PY
seen=$(PATH="$folder/venv/bin:$PATH" python job.py)
echo "$seen"
[[ $seen == '3 reviews, a red lamp for $5
1 reviews, a red lamp\na blue chair\na table for ' ]]
