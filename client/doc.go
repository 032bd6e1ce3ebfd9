// Package client gives orders to a fleet through its overlord. The dominion
// command does everything through it, and so can any Go program:
//
//	conn, err := client.Dial(ctx, client.Endpoint{})
//	if err != nil { … }
//	defer conn.Close()
//	c, err := conn.Target("web*", client.Options{})
//	if err != nil { … }
//	job, err := c.Call(ctx, "service.status", map[string]any{"name": "chronyd"})
//	if err != nil { … }
//	defer job.Close()
//	for r, err := range job.Results() {
//		if err != nil { … }
//		fmt.Println(r.Machine, r.Status(), string(r.Output))
//	}
//
// # The ten calls that matter
//
// Most programs need only these. The other names of the package serve the dominion command.
//
//   - [Dial] connects to the overlord that the dominion command would use.
//   - [Conn.OnNotice] receives warnings, such as the machines that an order leaves out. By default they are logged.
//   - [Conn.Target] chooses the machines, and has the options of an order.
//   - [Client.Call] gives the order to call one method. [Client.Prepare] returns its plan first.
//   - [Job.Results] yields each machine's result as it arrives.
//   - [Job.ByMachine] waits for all results.
//   - [Conn.Send] uploads the files for a copy. It has an example.
//   - [Conn.ParseSteps] reads and checks a list of steps.
//   - [Client.RunSteps] runs such a list now.
//   - [Client.SetSchedule] lets the machines run it repeatedly. It has an example.
//
// # Where the overlord is
//
// A zero [Endpoint] obeys DOMINION_STATE and DOMINION_CONTEXT, as the command does.
//
// On the overlord's own host, root uses the socket in the state directory and signs with the key
// kept there. From anywhere else an operator uses a context, which "dominion login" creates. It
// holds the operator's key and certificate, the overlord's address, and the pinned root. The server
// must present an overlord's certificate signed directly by that root; a minion's is refused.
//
// # What is signed
//
// The overlord resolves the target first. If the target has no groups, the client checks that it
// matches each machine in the answer. Then the client signs an order for exactly those machines.
// Unknown literal names are not signed; they are reported as unreachable.
//
// # Machines behind sub-overlords
//
// A target matches machines at any depth of the tree, or of the map in Options.MapFile; Options.Direct
// limits it to the overlord's own machines. The order is signed once for all of them and goes
// down the tree, and the results come back as usual. A named machine is unreachable if it is
// unknown, or if another machine has the same name (Resolved.Conflicts). Groups include those of
// all sub-overlords; Resolved.Silent lists the sub-overlords that did not answer. If the target
// depends on such an answer, a machine gets no order, and is reported as unreachable.
//
// # Likely mistakes
//
// An order that changes something, or a schedule, is refused if it has a likely mistake, such as the
// exclusion of a name that no machine has. The error names the mistake. Options.Force overrides that.
//
// # Jobs outlive the client
//
// A job continues at the overlord whatever happens to the client. If the connection breaks, the
// events resume where they stopped once the overlord is reachable. An order that never arrived is
// resent with the same bytes, so no machine can run it twice. Conn.Jobs lists jobs, Conn.Watch
// follows an existing one, and Conn.CancelJob stops one.
//
// If a method destroys, or changes many machines, a person must confirm the number of machines: see
// Options.Confirmed and Options.Confirm.
//
// # Errors
//
// A refusal by the overlord is a *call.Error; use call.CodeOf. A failure on some machines is not an
// error: the job's results report it.
//
// A silent overlord counts as a broken connection, with the code Unavailable. A job, a list or a
// verification waits 45 s for its next message, and a ping 10 s beyond its own timeout. A request
// whose context has no deadline waits 30 s, or 30 minutes for audit recover, which reads the whole log.
package client
