package session

// MethodProbe asks a machine which of its services are in trouble. It has no arguments, and is answered by a
// probe.Report.
const MethodProbe = "session.probe"

// MethodDialBack asks an overlord that has dialled a machine to try a second connection. See DialBackArgs.
const MethodDialBack = "session.dial_back"

// DialBackArgs are the arguments of MethodDialBack.
type DialBackArgs struct {
	// Entrance asks for another connection instead: from a machine to the overlord, if that runs on the caller's host.
	Entrance bool `json:"entrance,omitempty"`
}

// DialBackResult is the answer of MethodDialBack.
type DialBackResult struct {
	// Entered reports whether a machine on another host has made the connection that Entrance asks for.
	Entered bool `json:"entered,omitempty"`
}

// MaxProbes is how many machines one PingsArgs with Probe may name. The largest reports of so many fit an answer.
const MaxProbes = 50
