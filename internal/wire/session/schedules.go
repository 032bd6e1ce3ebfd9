package session

// The methods of schedules. Package schedules has their messages.
const (
	MethodSchedules = "session.schedules" // An overlord sends an Offer, and gets a Receipt.
	MethodRuns      = "session.runs"      // A machine or sub-overlord sends a Report.
)
