package session

// MethodLimits gives PolicyLimits to a sub-overlord. The answer is empty.
const MethodLimits = "session.limits"

// PolicyLimits says what the policies above a sub-overlord restrict.
type PolicyLimits struct {
	Calls   bool `json:"calls,omitempty"`   // An overlord above has a policy.
	Reading bool `json:"reading,omitempty"` // One has rights to read.
}

// PolicyState says how a sub-overlord treats operators who connect to it.
type PolicyState string

// The states.
const (
	PolicyOwn    PolicyState = "own"    // Its own policy decides.
	PolicyOpen   PolicyState = "open"   // It has no policy, and allows everything.
	PolicyClosed PolicyState = "closed" // It refuses them because of PolicyLimits.
)
