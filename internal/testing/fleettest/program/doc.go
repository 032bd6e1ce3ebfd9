// Package program gives tests the builds of dominion. They are in the folder that
// DOMINION_PROGRAMS names. Without that variable, make builds each one when a test first
// needs it.
//
// # Releases in tests
//
// make test-system builds the oldest and the newest release from the git history. make night and the benchmarks build
// all. Keep assertions about today's program alone out of a test that runs only at night. Choose by what the test
// needs:
//
//   - each release of this run: program.EachRelease, program.EachReleaseBefore or program.ReleasesSince
//   - a release that lacks a feature: program.OldestByDay, with the last such release for the night
//   - a release that has a feature: program.NewestByDay, with the first such release for the night
//   - exactly one release in between: night.Only(t) as its first line, and program.Release, which fails by day
//   - a release to measure against: program.Baseline, only in a benchmark
//
// These tests guard the promises:
//
//   - Commands and flags go on working. An old name may become a hidden alias: TestFleetReleased/*/CommandsAndFlags
//   - Output keys and exit statuses stay: TestFleetUpgradeKeepsFleet, TestFleetReleasedKeys
//   - Configuration keys and message fields stay: TestFleetReleasedKeys
//   - API routes stay. Programs compile with the public packages: TestFleetReleasedPackages, TestFleetOutsideModule
//   - Fields and methods behind the aliases of client stay: TestFleetReleasedAliases
//   - Python scripts find their names and parameters: TestFleetReleasedPythonNames
//   - Timed orders, rules, redactions, nodes and hooks outlast an upgrade: TestFleetUpgradeKeepsWork
//   - So do labels, maintenances, inventory, schedules and the roster: TestFleetUpgradeKeepsState
//   - So do waiting requests, queued alerts, logins and archives: TestFleetUpgradeKeepsState
//   - So do ephemeral machines, planned maintenances, pauses and steps that delete: TestFleetUpgradeKeepsPlans
//   - So do the machines of a silent site, and the holders of names: TestFleetUpgradeKeepsDirectory
//   - So does the sequence of waiting and timed orders: TestFleetUpgradeKeepsQueue
//   - So do the kernels of capsules, and their arguments: TestFleetUpgradeKeepsCapsules
//   - State directories and databases open. Released agents work with a newer overlord: TestFleetUpgradeKeepsFleet
//   - Newer agents work with a released overlord: TestFleetReleased/*/AgentsFirst
//
// # What the format versions added
//
// An older program cannot open a migrated store. Since version 2, an agent's directory also has timed/ and rules.
// Version 4 adds the archive of dominion backup, an agent's revoked.others, the overlord's store.mark, had-policy,
// places and backups, keys in the table meta, and the tables of alerts and their destinations. The files of dominion
// hook add have new keys, which version 3 ignores. TestFleetMovedStoreIsNoRestore covers the mark. An older agent
// ignores maintenance, inventory, renamed, moved, steps/, schedules/ and runs/ in its directory, and an older command
// moved in a login's. It cannot use a login with key.pub. The roster adds roster/ and request/ in meta, an agent's
// roster, roster.digest, new-root and root-PIN/, and known_rosters beside the logins. The key roster in minion.yaml
// keeps an older agent from starting.
//
// Version 5 adds the following keys and files. Release 0.3.0 ignores them, and does not run a paused schedule.
//
//   - the table meta: move, outages/, roster_findings, schedule_slots/
//   - maintenance/, which has the shorter and the planned periods of machines
//   - ephemeral/, ephemeral_below/, ephemeral_outages, ephemeral_request/, ephemeral_token/
//   - a signed schedule: typed
//   - the state of a schedule: kept_steps, replaced_in, set_at
//   - rules: stopped and deleted; in stored rules also restore
//   - a hook: merge_offline
//   - the inventory: the sections lists, security, sources and unfinished
//   - an agent's directory: copies, witnessed, and incoming/ with parts of copies that can be fetched again
//   - an agent's journal: the memo, which is the result of the zero job
//   - beside the logins: known_providers, signed_versions
//
// Version 6 adds the following. Release 0.4.0 ignores all but --no-turn: it closes such a rollout if that is still
// open.
//
//   - the table meta: booted/, holder/, restart/, served_above, site/; holds_name in ephemeral/
//   - a job, and a timed order on a machine: accepted_us
//   - the rules of a rollout: --no-turn
//   - a capsule: kernel_args
//   - the history of backups: daily
//   - schedule_tree, and an agent's schedules/state: planned
//   - an agent's directory: running; late in copies; kills in the note of a reboot
//   - an ephemeral machine's directory: token, and install.sh from the user data
//
// # What to expect of old releases
//
// docs/reference/versions.md has the minimum version of each feature. Agents of 0.2.0 also differ in terminals and
// tunnels:
//
//   - They refuse --login and --address. A terminal gets neither your terminal modes nor the user's limits.
//   - They do not report that the server at the far end has closed a tunnel, so connect waits for the end of its
//     input.
//   - They report that the server has reset the connection only after the end of the server's output. forward waits
//     250 ms for that report. If the report comes later, the client sees a normal close instead of a reset.
//   - When such an agent is killed, the server at the far end of a tunnel sees a normal close, so a partial upload
//     looks complete. dominion upgrade --end-streams turns that into a reset, but only on Linux 5.6 or newer, and
//     only if the agent's commands may trace the agent, as commands of root may. Elsewhere, close the tunnels with
//     job cancel before you upgrade.
//
// Agents and sub-overlords of 0.3.0 lack protections for schedules:
//
//   - A machine is cloned. An agent of 0.3.0 pauses its schedules, like a newer agent. Below a sub-overlord of 0.3.0,
//     both copies run the schedule, and one of them is not told when you stop it.
//   - A machine is reverted to a snapshot, or was offline during a maintenance. An agent of 0.3.0 is mostly protected
//     from starting a run that it should skip: when it connects and has no run to make up, the overlord withdraws the
//     schedule and sends it again. That does not work in the last minute before a run, during a run's spread, or if
//     the agent lacks another schedule. Below a sub-overlord of 0.3.0, the machine starts the run.
//   - A machine repeats a run. The repetition is recorded for an agent of 0.3.0. Below a sub-overlord of 0.3.0, it is
//     recorded only if the sub-overlord had already passed on the first result.
//   - A freeze begins during a run that has steps with always. This cleanup is skipped by an agent of 0.3.0, and by
//     any agent below a sub-overlord of 0.3.0.
//   - A maintenance begins during a run that has steps with always. An agent of 0.3.0 skips this cleanup. A newer
//     agent runs it, even below a sub-overlord of 0.3.0.
//   - A run that has steps with always never finishes. No event for the missing cleanup is raised for an agent of
//     0.3.0, or for a machine below a sub-overlord of 0.3.0.
//   - The top overlord is on hold after a restore. An agent of 0.3.0, and any machine below a sub-overlord of 0.3.0,
//     is not told when you stop a schedule. The command lists these machines under MAY RUN.
//   - A schedule was set after the backup. An agent of 0.3.0, and any machine below a sub-overlord of 0.3.0, does not
//     return the schedule to the restored overlord.
//
// The last two limits do not apply to an agent of 0.3.0 that is below a newer sub-overlord.
//
// These are the other details of a mixed fleet:
//
//   - An older agent cannot drop only waiting work. It can only cancel a job, which would also kill a running
//     command. So after a revocation or a withdrawn right, the overlord tells such an agent to stop only terminals,
//     tunnels, and timed orders that have not started. If a call is queued on the agent, dominion status names the
//     machine, and you can stop the call with job cancel.
//   - An overlord of version 0.3.0 keeps only one maintenance for each machine, and cannot plan a maintenance. With
//     such an overlord, maintenance set leaves out the machines whose existing maintenance lasts longer than the new
//     one.
//   - A sub-overlord of version 0.2.0 passes steps on to its machines, but not their large files. Its policy sees
//     only the method agent.steps, not the methods of the steps, so upgrade it first if that policy restricts
//     operators.
//   - A sub-overlord of version 0.2.0 can stop steps only by cancelling them. So a withdrawn right or a maintenance
//     on one machine cancels the stage on all machines below that sub-overlord, and the steps with always run in any
//     case.
//   - If you change the name in an agent's configuration, the agent creates a new key and enrols as a new machine. An
//     older agent asks for the new name with its old key instead, and its request waits as a conflict. Run dominion
//     setup minion --new-identity --name NAME on that machine. If you cannot reach the machine, cert sign NAME
//     --replace --fingerprint KEY gives the old key both names.
//   - An agent from before version 0.3.0 cannot count approvals, and neither can an agent below a sub-overlord of
//     such a version. An order that needs an approval is refused for these machines, unless the roster's key exempt
//     names them. For an exempt machine, only the overlord counts the approvals. Operators who are not in the roster,
//     such as root on the overlord's host, need no approval on these machines.
//   - The key roster in minion.yaml keeps an agent from before version 0.3.0 from starting, so a downgrade cannot
//     switch the roster off. A sub-overlord's own agent has no such key, and so lacks this protection.
//   - Older dominion commands ignore those directories beside the logins that they do not know, and so lack the
//     protection that these directories give.
//   - Version 0.3.0 does not remember the provider. On a computer whose logins were all made with that version, the
//     next sign-on counts as the first: check the values that it prints.
//   - An agent of version 0.3.0 drops all shared rules of a group if one of them uses a string function, or the
//     section sources, unfinished, security or lists. So rule set names such machines and refuses the rule, unless
//     you give --force.
//   - An agent of version 0.2.0 or older cannot send its revocation list back to a restored overlord, and replaces
//     its list with any list that has a higher number. So if the agent's list has a higher number than the
//     overlord's, the overlord sends it no list, and dominion status names the agent (does not get new revocations,
//     an agent has a newer revocation list). The problem goes away when one newer agent with the same list connects.
//     Otherwise copy the file revoked from the old agent's state directory, and run dominion recover --revocations
//     FILE. As a last resort, dominion recover --confirm --force sends the agent the overlord's list, and the agent
//     forgets its own.
//   - An older command line waits only 30 s for each batch of 256 nodes. So after 27 s, a newer overlord sends it the
//     results that it has by then. The results of the remaining nodes are only in the audit log.
//   - A top overlord of 0.3.0 lets sub-overlords fill only half of the revocation list.
package program
