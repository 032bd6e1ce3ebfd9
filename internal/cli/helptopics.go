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
  web*  web?      a glob over the whole name
  web[12]         a class of characters: web1 and web2
  web[01-20,30]   a range of numbers, padded as written
  @web            the members of a group (dominion group)
  @web:web1*      the members that match the glob
  @batch/idle     a group from a program (dominion group list --sources)
  a,b             the machines of a and of b
  a&b             the machines that are in both
  a!b             the machines of a that are not in b

Operators apply from left to right. A name that belongs to no machine is
reported as unreachable. An unknown group is an error.

Filters remove machines from the target, and you can combine them:

  -x TARGET          leaves out the machines of a second target
  --where CONDITION  keeps the machines that meet a condition in CEL over
                     facts, labels, groups and name. For the facts, see:
                     dominion modules facts.all
                     Packages count too: pkg("libssl3") < version("3.0.15-1")
  --as-of TIME       takes the packages of that time, such as monday
  --hosts-from FILE  keeps the machines that a file lists
  --rerun JOB        keeps the machines where a closed job failed or did not run
  --sample 10%       keeps a random part; the same --seed draws it again
  --max-machines N   fails and sends nothing if more than N machines remain

With --delegate, the target names machines of the map (dominion map), also
those below sub-overlords. It can then use the groups of all these overlords.

Examples:
  # Check the databases, except one
  dominion ping '@db!db07'
  # List the Debian machines that have at least 64 GB
  dominion machines --where 'facts.os == "debian" && facts.memory_gb >= 64'
  # See which machines a command would run on
  dominion run 'web*,db*&*1' --dry-run -- uptime
`

const rolloutsTopic = `A rollout runs an order in stages, and stops when too many machines fail.

  --canary 1,10%,100%  sets where the stages end. With 40 machines, they have
                       1, 3 and 36
  --batch 5            sets the size of each stage, after those of --canary
  --order-by KEY       takes one group of machines at a time. KEY is group,
                       a glob such as group=rack*, a label such as labels.rack,
                       or a fact such as facts.os
  --pause 30s          waits between stages
  --confirm            asks before each further stage. Without a terminal,
                       the job waits for dominion job resume

Machines come in the order of their names. A stage begins when every machine
of the previous one has a result. With --order-by, a stage never mixes two
groups; without --batch and --canary, each group is one stage.

--max-failures N tolerates N failures in all stages together; the default is 0.
A percentage refers to all machines and is rounded down. An unreachable machine
counts as a failure, unless you give --ignore-unreachable.

One more failure stops the rollout. Calls that have started run to their end,
and all other machines are skipped.

A rollout continues when you leave, and expires after 24 hours. You cannot
combine it with --wait-for.

Examples:
  # Restart on one machine, then up to a tenth, then on all
  dominion run '@web' --canary 1,10%,100% -- systemctl restart nginx
  # Upgrade a tenth at a time, and tolerate a few failures
  dominion call '*' package.upgrade --batch 10% --pause 5m --max-failures 2%
  # Show the stages of a rollout
  dominion job show 0c52a1
  # Hold its next stage
  dominion job pause 0c52a1
`

const statusesTopic = `Each machine of a job ends with one of four statuses:

  STATUS       MEANING                                         DID IT RUN?
  answered     the method succeeded                            yes
  failed       the method failed, timed out or was cancelled   see the reason
               while it ran, or the machine refused it
  unreachable  the machine is away, unknown, busy or cloned    no
               the reason is "no answer" or "session lost"     perhaps
  skipped      the order was cancelled, expired or stopped     no
               before the machine's turn

While a job is open, machines without a result are "awaited".

Commands end with one of these exit statuses:

  0    done; every machine answered
  1    the command itself failed, or the overlord refused the order
  2    wrong usage
  3    some or all machines failed, were unreachable or were skipped
  4    the target names no machine
  130  interrupted

A missing --yes-count gives 2, and a declined confirmation 1.
A command that differs, such as check or map diff, explains that in its help.

Examples:
  # Show the status and the reason of each machine
  dominion job results 0c52a1 -o jsonl
  # Repeat a command where it failed or did not run
  dominion job rerun 0c52a1 -- systemctl restart nginx
`

const backupsTopic = `A backup is one archive with the overlord's keys, store, configuration, policy
and hooks. It has the root key, so protect it like the overlord's host, and
keep a copy on another host. Machines need no backup for Dominion.

A new installation writes one to /var/backups/dominion each night, and keeps
seven. The key "backup" in overlord.yaml changes the place and the number, and
encrypts them. "dominion status" shows the age of the last one.

To restore, as root:

  1. Install Dominion on a host with the overlord's address or DNS name.
  2. Run "dominion restore FILE". Add --replace if the host has an overlord.
  3. Run "dominion recover". The overlord is on hold, because the backup lacks
     later revocations and cancellations. The command shows what to check.
  4. Run "dominion recover --confirm" to end the hold.

Sub-overlords and standby hosts make their own backups.

Examples:
  # Make an encrypted backup while the overlord runs
  dominion backup /backup/dominion.tar.gz.age --to-key backup-key.pub
  # Check that it can be restored
  dominion backup verify /backup/dominion.tar.gz.age --identity backup-key
  # Restore it on an empty host
  dominion restore /backup/dominion.tar.gz.age --identity backup-key
`
