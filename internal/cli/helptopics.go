package cli

// helpTopics are the pages of dominion help that belong to no single command.
var helpTopics = []struct{ name, short, text string }{
	{"targets", "How to name machines", targetsTopic},
	{"rollouts", "How to run an order in stages", rolloutsTopic},
	{"statuses", "What results and exit statuses mean", statusesTopic},
	{"backups", "How to back up and restore an overlord", backupsTopic},
}

const targetsTopic = `A TARGET names machines. Quote it, because the shell also uses * [ ! & and ;.

  web1            the machine of that name; case does not matter
  web*  web?      a glob, which must match the whole name
  web[12]         a class of characters: web1 and web2
  web[01-20,30]   a range of numbers; leading zeros are kept
  @web            the members of a group (dominion group)
  @web:web1*      the members of that group that match the glob
  @batch/idle     a group from an external program (group list --sources)
  a,b             the machines of a and of b
  a&b             the machines that are in both
  a!b             the machines of a that are not in b

The signs , & and ! are applied from left to right. If no machine has a name
that you give, that name is reported as unreachable. An unknown group is an
error.

Filters remove machines from the target, and you can combine them:

  -x TARGET          leaves out the machines of a second target
  --where CONDITION  keeps the machines that meet a condition. Write it in CEL
                     (Common Expression Language), with the variables facts,
                     labels, groups and name. To list the facts, run:
                     dominion modules facts.all
                     A condition can also test installed packages:
                     pkg("libssl3") < version("3.0.15-1")
  --as-of TIME       makes --where test the packages that were installed at
                     that time, such as monday
  --hosts-from FILE  keeps the machines that a file lists
  --rerun JOB        keeps the machines where a finished job failed or did
                     not run
  --sample 10%       keeps a random share of the machines; the same --seed
                     picks the same machines again
  --max-machines N   fails and sends nothing if more than N machines remain

A target also matches the machines below sub-overlords, and can use the groups
of those sub-overlords. --delegate=false leaves these machines out.

Examples:
  # Check the databases, except one
  dominion ping '@db!db07'
  # List the Debian machines that have at least 64 GB
  dominion machines --where 'facts.os == "debian" && facts.memory_gb >= 64'
  # See which machines a command would run on
  dominion run 'web*,db*&*1' --dry-run -- uptime
`

const rolloutsTopic = `A rollout runs an order in stages, and stops when too many machines fail.

  --canary 1,10%,100%  sets how many machines are done, in total, after each
                       stage. With 40 machines, these stages have 1, 3 and 36
  --batch 5            sets the size of each stage. With --canary, it applies
                       to the stages that follow the canary stages
  --order-by KEY       takes one group of machines at a time. KEY is the word
                       group, a glob of groups such as group=rack*, a label
                       such as labels.rack, or a fact such as facts.os
  --one-per KEY        never takes down two machines with the same value, as
                       with labels.pair. The keys are those of --order-by
  --not-after 04:00    begins no stage after that time. The remaining machines
                       are skipped, and "dominion job rerun" takes them
  --healthy-for 1m     waits that long after each stage, also the last, and then
                       checks its machines
  --no-health-check    leaves out the check after each stage, for an order
                       that switches machines off
  --pause 30s          waits between stages
  --confirm            asks before each stage after the first. Without a
                       terminal, the job waits for "dominion job resume"

Machines are assigned to stages in the order of their names. A stage begins when
every machine of the previous stage has a result. With --order-by, a stage never
mixes two groups. If you give --order-by without --batch and --canary, each
group is one stage.

With --one-per, all machines that share a value are partners, also outside the
target. A machine is skipped if a partner is offline or in maintenance, or has
failed, whatever --max-failures says. Without --batch and --canary, each stage
takes one machine of each value. --dry-run shows the stages.

The overlord checks the machines of each stage of a change: just before the next
stage, at least 10 s after a canary stage, and at once after the last. A machine
has failed unless it answers, can connect again, and has no unit that has newly
failed or keeps crashing.

--max-failures N tolerates N failed machines, counted over all stages; the
default is 0. A percentage refers to all machines and is rounded down. An
unreachable machine counts as a failure, unless you give --ignore-unreachable.
A change always stops after a --canary stage in which no machine has succeeded.

When more machines fail than --max-failures allows, the rollout stops. Calls
that have already started finish, and all remaining machines are skipped.

Rollouts that reboot, have a step with always, or have --one-per take turns: if
two of them share a machine or a pair of partners, only one has a stage running.
--no-turn skips the wait, and is audited.

The overlord runs the rollout, so it continues after your command has exited. A
rollout expires after 24 hours. You cannot combine it with --wait-for.

Examples:
  # Restart nginx on one machine, then on up to 10%, then on the rest
  dominion run '@web' --canary 1,10%,100% -- systemctl restart nginx
  # Upgrade a tenth at a time, and tolerate a few failures
  dominion call '*' package.upgrade --batch 10% --pause 5m --max-failures 2%
  # Upgrade one machine of each pair at a time, until 04:00
  dominion call '@db' package.upgrade --one-per labels.pair --not-after 04:00
  # Show the stages of a rollout
  dominion job show 0c52a1
  # Pause the rollout before its next stage
  dominion job pause 0c52a1
`

const statusesTopic = `When a job has finished, each of its machines has one of four statuses:

  STATUS       MEANING                                         DID IT RUN?
  answered     the method succeeded                            yes
  failed       the method failed, timed out or was cancelled   see the reason
               while it ran, or the machine refused it
  unreachable  the machine is offline, unknown or busy, or     no
               cloned (two machines use one certificate)
  unreachable  with the reason "no answer" or "session lost"   perhaps
  skipped      the order was cancelled, expired or stopped     no
               before the machine's turn

JSON, CSV and piped standard output have these words. A terminal and standard
error say "offline" for a machine that was offline. A terminal counts answered
machines as "ok" and unreachable ones as "no response". While a job is running,
machines that have no result yet are "pending", or "awaited" in pipes and JSON.

The dominion command itself exits with one of these statuses:

  0    done; every machine answered
  1    the command itself failed, the overlord refused the order, or a part of
       a command's output is missing
  2    wrong usage
  3    some or all machines failed, were unreachable or were skipped; or a probe
       such as network.http says no
  4    the target matches no machine
  130  interrupted

If an order needs confirmation, there is no terminal and you gave no
--max-machines, the exit status is 2. If you decline the confirmation, it is 1.
A few commands, such as check and map diff, have other exit statuses, which
their help explains.

Examples:
  # Show the status and the reason of each machine
  dominion job results 0c52a1 -o jsonl
  # Repeat a command where it failed or did not run
  dominion job rerun 0c52a1 -- systemctl restart nginx
`

const backupsTopic = `A backup is one archive with the overlord's keys, store (database),
configuration, policy and hooks. It contains the root key, so protect it as well
as you protect the overlord's host. Keep a copy on another host. You need not
back up Dominion's files on the managed machines.

A new installation writes a backup to /var/backups/dominion each night, and
keeps seven. With the key "backup" in overlord.yaml you can change the directory
and the number of backups, and have them encrypted. "dominion status" shows the
age of the last backup.

To restore, as root:

  1. Install Dominion on a host with the overlord's address or DNS name.
  2. Run "dominion restore FILE". Add --replace if an overlord already exists
     on that host.
  3. Run "dominion recover", which shows what to check. The restored overlord
     is on hold, because it does not know which certificates were revoked and
     which jobs were cancelled after the backup.
  4. Run "dominion recover --confirm" to release the hold.

Sub-overlords and standby hosts make their own backups.

Examples:
  # Make an encrypted backup while the overlord runs
  dominion backup /backup/dominion.tar.gz.age --to-key backup-key.pub
  # Check that it can be restored
  dominion backup verify /backup/dominion.tar.gz.age --identity backup-key
  # Restore it on an empty host
  dominion restore /backup/dominion.tar.gz.age --identity backup-key
`
