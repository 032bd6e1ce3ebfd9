package session

// MethodProbe asks a machine which of its services are in trouble. It has no arguments, and is answered by a
// probe.Report.
const MethodProbe = "session.probe"

// MaxProbes is how many machines one PingsArgs with Probe may name. The largest reports of so many fit an answer.
const MaxProbes = 50
