// Package rollout divides an order's machines into stages, and decides when to continue or stop. It has
// no clock and does no I/O: package job carries out its decisions. The same plan, results and time always
// yield the same decision, even after a restart.
//
// The rules:
//
//   - Stages are shares of the order's machines, rounded up. Canary counts from the first machine, and
//     Batch from the end of the previous stage. The last stage takes all remaining machines.
//   - Machines are sorted by name, with numbers compared by value. With OrderBy they are sorted by rack
//     or group first, and no stage spans two of those.
//   - With OnePer, machines that share a value are partners, and no stage has two of them. The overlord skips a machine
//     while one of its partners may be down, whatever MaxFailures says.
//   - No stage begins after NotAfter.
//   - A failure is a machine that failed or, unless IgnoreUnreachable is set, was unreachable. Skipped
//     machines are not failures.
//   - MaxFailures are tolerated: a share of all machines, rounded down, by default none. After one more,
//     no further call starts, even in the running stage. Calls that have started are awaited.
//   - A change stops after a stage of Canary in which no machine has succeeded, whatever MaxFailures says.
//   - Before a stage of a change, the overlord checks the machines of the previous one, unless NoHealthCheck is set.
//     A machine that fails this check is a failure, and keeps its result.
//   - With HealthyFor, a machine's success becomes its result only if the machine is healthy so long after
//     its stage. Otherwise the machine has failed.
//   - A stage begins once the previous one has all its results, Pause is over and, with Confirm, an
//     operator has confirmed it. Unless NoTurn is set, the overlord may also make it wait for another rollout.
package rollout
