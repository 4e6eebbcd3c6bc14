// The cluster's backup schedules and runs. "Back up now" creates a ClusterBackup, as `skiff backup create` does.
import { Anchor, Button, Group, Select, Text, useState } from "./libraries/core.js";
import { age } from "./format.js";
import { html } from "./html.js";
import { Message, OperationEntry, RequestDialog, isFinished, storageKind, useIsAllowed, useStorageObjects } from "./operations.js";
import { Command, Loaded, ObjectLink, Panel } from "./panel.js";

/** Like `describe_timing` in skiff/backup/schedule_changes.py. */
function timing({ cron, timeZone, intervalSeconds }) {
  if (!cron) return `Every ${age(0, 1000 * (intervalSeconds || 86400))}`;
  const zone = timeZone || "UTC";
  const [, minute, hour] = /^(\d\d?) (\d\d?) \* \* \*$/.exec(cron) ?? [];
  return hour ? `Daily at ${hour.padStart(2, "0")}:${minute.padStart(2, "0")} (${zone})` : `On the cron schedule "${cron}" (${zone})`;
}

/** A backup that only waits for late nodes does not hold up the next one. */
const isWriting = (run, schedule) =>
  !isFinished(run) && !run.spec?.verify && !run.status?.lateNodes?.length && (run.spec?.schedule ?? "default") === schedule;

function BackupDialog({ schedules, runs, onClose }) {
  const choices = schedules.map(({ metadata, spec }) => ({ value: metadata.name, label: `${spec.repository} (${metadata.name})` }));
  const [schedule, setSchedule] = useState((choices.find(({ value }) => value === "default") ?? choices[0]).value);
  const isBusy = runs.some((run) => isWriting(run, schedule));
  return html`<${RequestDialog} title="Back up the cluster now" plural="clusterbackups" prefix="manual" spec=${{ schedule }}
    action="Back up" disabled=${isBusy} onClose=${onClose}>
    <${Select} label="Repository" data=${choices} value=${schedule} onChange=${setSchedule} allowDeselect=${false} />
    <${Message} text="This saves all nodes and volumes. Pods that write to their volumes are paused for a moment." />
    <${Message} text=${"A manual backup does not expire; `skiff backup delete` removes it."} />
    ${isBusy && html`<${Message} fw=${600} text="A backup to this repository is running already." />`}<//>`;
}

/** Returns [severity, label] if a backup's phase would sound too good for what it has saved. */
function verdictOf({ spec, status: { phase, nodes = [], volumes = [] } = {} }) {
  if (spec?.verify) return undefined;
  if (phase === "Incomplete" && !nodes.some((node) => node.snapshot)) return ["problem", "Nothing saved"];
  if (phase === "Incomplete" && volumes.length > 0 && !volumes.some((volume) => volume.copy)) return ["problem", "No volume saved"];
  // That is no failure if a pod forbids the pause.
  if (phase === "Succeeded" && volumes.some((volume) => volume.mark === "inconsistent")) return ["warning", "Inconsistent"];
}

function Run({ run }) {
  const { backup, message, volumes = [] } = run.status ?? {};
  const remarks = volumes.filter(({ problem, mark = "consistent" }) => problem || mark !== "consistent")
    .map(({ claim, problem, mark }) => `PVC ${claim} ${problem || `is marked ${mark}`}`);
  const title = html`${run.spec?.verify ? "Verification" : "Backup"} ${backup} <${ObjectLink} kind=${storageKind("clusterbackups")} name=${run.metadata.name} />`;
  return html`<${OperationEntry} operation=${run} title=${title} verdict=${verdictOf(run)}>
    ${remarks.filter((text) => text !== message).map((text) => html`<${Message} key=${text} text=${text} />`)}<//>`;
}

/** Shows the `shown` newest runs and the unfinished ones, and the others on request. */
export function ClusterBackups({ shown }) {
  const [schedules, runs] = [useStorageObjects("clusterbackupschedules"), useStorageObjects("clusterbackups")];
  const mayCreate = useIsAllowed("create", "clusterbackups");
  const [isOpen, setOpen] = useState(false);
  const [showsAll, setShowsAll] = useState(false);
  const visible = runs.items.filter((run, index) => showsAll || index < shown || !isFinished(run));
  const isBusy = schedules.items.every(({ metadata }) => runs.items.some((run) => isWriting(run, metadata.name)));
  return html`<${Panel} title="Schedule and recent runs"><${Loaded} sources=${[schedules, runs]}>
    ${schedules.items.length > 0
      ? html`<${Group} justify="space-between" gap="xs">
          <div>${schedules.items.map(({ metadata, spec }) => html`
            <${Text} key=${metadata.name} size="sm" className="wrap">${spec.suspend ? "Suspended: no scheduled backups" : timing(spec)} to ${spec.repository}<//>`)}</div>
          ${mayCreate && html`<${Button} disabled=${isBusy} onClick=${() => setOpen(true)}>Back up now…<//>`}<//>`
      : html`<${Text} size="sm">Backups of the whole cluster are not scheduled. To back up from here, set a repository first:<//>
          <${Command} text="skiff backup schedule set --repository DIRECTORY --password-file FILE" />`}
    ${visible.map((run) => html`<${Run} key=${run.metadata.uid} run=${run} />`)}
    ${visible.length < runs.items.length && html`<${Anchor} component="button" size="sm" ta="left" mt="xs" onClick=${() => setShowsAll(true)}>Show earlier runs<//>`}<//>
    ${isOpen && schedules.items.length > 0 && html`<${BackupDialog} schedules=${schedules.items} runs=${runs.items} onClose=${() => setOpen(false)} />`}<//>`;
}
