package session

// Refusal says why a job may no longer run.
type Refusal struct {
	Code     uint32 `json:"code"`
	Detail   string `json:"detail"`
	Machines string `json:"machines,omitempty"` // Machines is folded. Only MethodStop has it.
	Cleanup  bool   `json:"cleanup,omitempty"`  // Cleanup becomes JobArgs.Cleanup. Only MethodStop has it.
}

// MethodStop makes a sub-overlord stop an order of its parent on some machines: StopArgs, answered by StopResult.
const MethodStop = "session.stop"

// StopArgs names an order and its machines that may not run it. The code call.Cancelled cancels all of the order.
type StopArgs struct {
	Job     string    `json:"job"`
	Refused []Refusal `json:"refused"`
}

// StopResult answers StopArgs. Both lists are folded.
type StopResult struct {
	Known     string `json:"known,omitempty"`     // Known holds the machines of the order's open jobs.
	Unreached string `json:"unreached,omitempty"` // Unreached holds the machines that may still run the order.
}
