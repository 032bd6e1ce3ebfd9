package session

import (
	"slices"
	"time"

	"dominion/internal/sys/retry"
)

// Direction says which side of a session calls a method.
type Direction uint8

// The directions. A sub-overlord calls its parent through an agent.
const (
	Up   Direction = iota + 1 // An agent calls its overlord.
	Down                      // An overlord calls an agent.
)

// Allowance names one of a machine's rate limits. Reports come in bursts and are repeated, so they must not use up
// what certificates, revocations, recoveries and cancellations need.
type Allowance int

// The allowances of a machine.
const (
	Routine Allowance = iota
	Urgent
	Churn   // Machines that come and go may use up all of it.
	Renames // The call that begins a rename counts against it too, because a rename's record stays.
)

// Method is a row of the table of session methods. These need no signed order. The constant of each name describes
// the arguments and the answer.
type Method struct {
	Name      string
	Direction Direction
	Allowance Allowance    // Allowance is the rate limit that a call to an overlord counts against.
	IsLarge   bool         // IsLarge makes an agent build only a few of these answers at once.
	Busy      retry.Policy // Busy says how Ask and Pull repeat a call that the peer was too busy for.
}

// The ways to repeat a call after call.Busy.
var (
	// Somebody waits for the answer, and should soon hear of a limit that lasts.
	briefly = retry.Policy{First: 100 * time.Millisecond, Most: time.Second, Patience: 2 * time.Second}
	// Somebody waits for the answer, and may be working through a list. The patience outlasts an allowance's pause.
	steadily = retry.Policy{First: 100 * time.Millisecond, Most: time.Second, Patience: 8 * time.Second}
	// Somebody waits for the answer, and the call only hastens what happens anyway.
	hardly = retry.Policy{First: 10 * time.Millisecond, Most: 50 * time.Millisecond, Patience: 100 * time.Millisecond}
	// The call has news that must arrive soon.
	promptly = retry.Policy{First: 250 * time.Millisecond, Most: 4 * time.Second}
	// The call is large, and a whole fleet may make it at once.
	patiently = retry.Policy{First: time.Second, Most: time.Minute}
)

var methods = []Method{
	// Machines report.
	{Name: MethodEvents, Direction: Up, Busy: promptly},
	{Name: MethodRecords, Direction: Up, Busy: promptly},
	{Name: MethodRuns, Direction: Up, Busy: promptly},
	{Name: MethodRefused, Direction: Up, Busy: promptly},
	{Name: MethodRoster, Direction: Up, Busy: promptly},
	{Name: MethodOffer, Direction: Up, Busy: promptly},
	{Name: MethodFacts, Direction: Up, Busy: patiently},
	{Name: MethodInventory, Direction: Up, Busy: patiently},
	{Name: MethodEphemeral, Direction: Up, Allowance: Churn, Busy: promptly},
	{Name: MethodReview, Direction: Up, Allowance: Churn, Busy: hardly},
	{Name: MethodMoves, Direction: Up, Allowance: Churn, Busy: briefly},
	{Name: MethodOwnRecords, Direction: Up, Allowance: Churn, Busy: promptly},
	{Name: MethodRename, Direction: Up, Allowance: Churn, Busy: steadily},
	{Name: MethodSchedulesRename, Direction: Up, Allowance: Churn, Busy: briefly},

	// Machines fetch.
	{Name: MethodBlob, Direction: Up, Busy: briefly},
	{Name: MethodClusterData, Direction: Up, Busy: briefly},
	{Name: MethodProvisionFile, Direction: Up, Busy: briefly},

	// Machines and sub-overlords keep their certificates and their work valid.
	{Name: MethodRenew, Direction: Up, Allowance: Urgent, Busy: briefly},
	{Name: MethodReconnect, Direction: Up, Allowance: Urgent, Busy: briefly},
	{Name: MethodDialBack, Direction: Up, Allowance: Urgent, Busy: briefly},
	{Name: MethodGrant, Direction: Up, Allowance: Urgent, Busy: briefly},
	{Name: MethodRevoke, Direction: Up, Allowance: Urgent, Busy: briefly},
	{Name: MethodRecover, Direction: Up, Allowance: Urgent, Busy: briefly},
	{Name: MethodLists, Direction: Up, Allowance: Urgent, Busy: promptly},
	{Name: MethodRestart, Direction: Up, Allowance: Urgent, Busy: briefly},
	{Name: MethodOrders, Direction: Up, Allowance: Urgent, Busy: promptly},

	// Overlords deliver state.
	{Name: MethodRevocations, Direction: Down, Busy: promptly},
	{Name: MethodCheckpoint, Direction: Down, Busy: briefly},
	{Name: MethodChanges, Direction: Down, IsLarge: true, Busy: briefly},
	{Name: MethodCluster, Direction: Down, Busy: briefly},
	{Name: MethodRoster, Direction: Down, Busy: briefly},
	{Name: MethodRules, Direction: Down, Busy: briefly},
	{Name: MethodSchedules, Direction: Down, Busy: briefly},
	{Name: MethodLimits, Direction: Down, Busy: briefly},

	// Overlords ask machines.
	{Name: MethodAttach, Direction: Down, Busy: briefly},
	{Name: MethodJob, Direction: Down, IsLarge: true, Busy: briefly},
	{Name: MethodOutput, Direction: Down, IsLarge: true, Busy: briefly},
	{Name: MethodPage, Direction: Down, IsLarge: true, Busy: briefly},
	{Name: MethodFacts, Direction: Down, IsLarge: true, Busy: briefly},
	{Name: MethodOffer, Direction: Down, IsLarge: true, Busy: briefly},
	{Name: MethodLists, Direction: Down, IsLarge: true, Busy: briefly},
	{Name: MethodProbe, Direction: Down, IsLarge: true, Busy: briefly},
	{Name: MethodVouch, Direction: Down, Busy: briefly},

	// Overlords ask sub-overlords.
	{Name: MethodDelegate, Direction: Down, Busy: briefly},
	{Name: MethodStop, Direction: Down, Busy: briefly},
	{Name: MethodLate, Direction: Down, Busy: briefly},
	{Name: MethodOutputs, Direction: Down, Busy: briefly},
	{Name: MethodPageBelow, Direction: Down, Busy: briefly},
	{Name: MethodEnrolment, Direction: Down, Busy: briefly},
	{Name: MethodMap, Direction: Down, Busy: briefly},
	{Name: MethodDirectory, Direction: Down, Busy: briefly},
	{Name: MethodCopy, Direction: Down, Busy: briefly},
	{Name: MethodGroups, Direction: Down, Busy: briefly},
	{Name: MethodPings, Direction: Down, Busy: briefly},
	{Name: MethodInventories, Direction: Down, Busy: briefly},
	{Name: MethodRosters, Direction: Down, Busy: briefly},
	{Name: MethodVouchBelow, Direction: Down, Busy: briefly},
	{Name: MethodSettle, Direction: Down, Busy: briefly},
}

// ListMethods returns the table.
func ListMethods() []Method { return slices.Clone(methods) }

// FindMethod returns a row of the table.
func FindMethod(direction Direction, name string) (Method, bool) {
	for _, m := range methods {
		if m.Direction == direction && m.Name == name {
			return m, true
		}
	}
	return Method{}, false
}
