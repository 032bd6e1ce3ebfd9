package roster

import (
	"fmt"
	"slices"

	"dominion/call"
	"dominion/internal/text/nameset"
	"dominion/target"
)

// The answers of a Ruling.
const (
	AnswerAllowed   = "allowed"
	AnswerEmergency = "emergency" // Only a line for emergencies allows the work.
	AnswerApproval  = "approval"  // The work needs a second person.
	AnswerDenied    = "denied"
	AnswerUnknown   = "unknown"
)

// Ruling is the answer that some machines would give.
type Ruling struct {
	Answer   string
	Machines []string // Machines is sorted.
	Reason   string
	// StopsOrder reports whether the author's own program refuses the whole order for this.
	StopsOrder bool
}

// DescribeOutsider tells an operator who is not in the roster why she is refused, and what to do.
func DescribeOutsider(operator string) string {
	const wants = "the roster requires the personal signature of one of its people"
	if operator == "root" {
		return wants + ", and root is not one of them; use your own login"
	}
	return fmt.Sprintf("%s, and %.70s is not in it; send a keeper your public ssh key", wants, operator)
}

// Forecast returns the answers to work that its author has yet to sign. states are the overlord's word. r is nil if
// the author may not read the roster, which means that she is not in it.
// The answers are only about rights, so an offline or cloned machine can be allowed. The answer is unknown for a
// machine that has a version which the overlord lacks, or has not reported whether it has one.
func Forecast(r *Roster, e *Evidence, w Work, states []Holders) (rulings []Ruling) {
	for _, s := range states {
		if s.Serial == 0 && s.Problem != "" {
			rulings = appendRuling(rulings, AnswerDenied, takeMachines(&w, s), s.Problem)
		}
	}
	if r == nil || !r.Has(e.Author) {
		return append(rulings, forecastOutsider(e.Author, w, states)...)
	}

	rulings = append(rulings, takeForeign(r, &w, states)...)
	byMachines := len(rulings)
	rulings = append(rulings, forecastMember(r, e, w)...)
	for i := byMachines; i < len(rulings); i++ {
		rulings[i].StopsOrder = rulings[i].Answer == AnswerDenied
	}
	return rulings
}

// takeForeign removes the machines whose version is not in r's chain from some work, and returns their answers.
func takeForeign(r *Roster, w *Work, states []Holders) (rulings []Ruling) {
	for _, s := range states {
		text := DescribeForeign(r, s.State)
		if text == "" {
			continue
		}
		answer := AnswerUnknown // That version decides.
		if isOfOtherFleet(r, s.State) || s.Serial < r.Serial {
			answer = AnswerDenied
		}
		rulings = appendRuling(rulings, answer, takeMachines(w, s), "it has "+text)
	}
	return rulings
}

func forecastOutsider(operator string, w Work, states []Holders) []Ruling {
	var protected, open []string
	for _, s := range states {
		switch {
		case s.Serial > 0:
			protected = append(protected, takeMachines(&w, s)...)
		case !s.IsUnknown:
			open = append(open, takeMachines(&w, s)...)
		}
	}

	rulings := appendRuling(nil, AnswerAllowed, sortOnce(open), "the machine is not protected by a roster")
	rulings = appendRuling(rulings, AnswerDenied, sortOnce(protected), DescribeOutsider(operator))
	return appendRuling(rulings, AnswerUnknown, w.Machines,
		fmt.Sprintf("the machine has not reported whether it uses the roster, and %.70s is not in the roster",
			operator))
}

func forecastMember(r *Roster, e *Evidence, w Work) []Ruling {
	denied := r.Decide(e, w).Denied
	hopeless := r.decideWith(e, w, r.People).Denied

	calm := *e
	calm.Kind = Schedule // Only an order may use a line for emergencies.
	urgent := nameset.Subtract(r.Decide(&calm, w).Denied, denied)

	explain := func(machines []string) string {
		part := w
		part.Machines = machines
		return r.Decide(e, part).Why
	}
	allowed := "the roster allows it"
	if e.Right != nil {
		allowed += ", with the temporary right " + e.Right.ID()
	}
	waiting := nameset.Subtract(denied, hopeless)

	rulings := appendRuling(nil, AnswerAllowed, nameset.Subtract(nameset.Subtract(w.Machines, denied), urgent), allowed)
	rulings = appendRuling(rulings, AnswerEmergency, urgent,
		"only the roster's emergency line allows it, which raises a critical event")
	rulings = appendRuling(rulings, AnswerApproval, waiting, explain(waiting))
	return appendRuling(rulings, AnswerDenied, hopeless, explain(hopeless))
}

// FindHopeless returns an error that names the machines on which no approval would allow a person's work, or nil.
func FindHopeless(r *Roster, e *Evidence, w Work) error {
	verdict := r.decideWith(e, w, r.People)
	if verdict.Denied == nil {
		return nil
	}
	return call.Errorf(call.Denied, "%.300s: %s", target.Fold(verdict.Denied), verdict.Why)
}

// ChooseRight returns the longest of some approved rights that allows all of an author's work, or nil.
func ChooseRight(r *Roster, author string, rights []*Evidence, w Work) (best *Evidence) {
	for _, right := range rights {
		if best != nil && best.UntilMs > right.UntilMs {
			continue
		}
		with := Unsigned(Order, author)
		if with.Right = right; r.Decide(with, w).Denied == nil {
			best = right
		}
	}
	return best
}

func appendRuling(rulings []Ruling, answer string, machines []string, reason string) []Ruling {
	if len(machines) == 0 {
		return rulings
	}
	return append(rulings, Ruling{Answer: answer, Machines: machines, Reason: reason})
}

// takeMachines removes the machines of a state from some work, and returns them.
func takeMachines(w *Work, s Holders) []string {
	taken := selectHeld(w.Machines, s)
	w.Machines = nameset.Subtract(w.Machines, taken)
	return taken
}

// selectHeld returns those of some sorted machines that have a state.
func selectHeld(machines []string, s Holders) []string {
	held, _ := target.Unfold(s.Machines) // The machines of a bad list stay unknown.
	slices.Sort(held)
	return nameset.Subtract(machines, nameset.Subtract(machines, held))
}
