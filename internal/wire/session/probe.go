package session

// MethodProbe asks a machine which of its services are in trouble. It has no arguments, and is answered by a
// probe.Report.
const MethodProbe = "session.probe"

// MethodDialBack asks an overlord that has dialled a machine to try a second connection. Arguments and output are {}.
const MethodDialBack = "session.dial_back"

// MaxProbes is how many machines one PingsArgs with Probe may name. The largest reports of so many fit an answer.
const MaxProbes = 50
