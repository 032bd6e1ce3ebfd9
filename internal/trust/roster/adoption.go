package roster

import (
	"fmt"
	"time"

	"dominion/internal/trust/policy"
	"dominion/target"
)

// SortOutAdoption returns the machines of an order of MethodAdopt that cannot simply run it. done have a roster
// already, so that no approval is worth asking for. On barred no approval would allow the order.
func SortOutAdoption(r *Roster, author string, w Work, states []Holders) (done, barred []string) {
	e := Unsigned(Order, author)
	w.Machines = r.Decide(e, w).Denied
	for _, s := range states {
		if s.Serial > 0 {
			done = append(done, takeMachines(&w, s)...)
		}
	}
	return sortOnce(done), r.decideWith(e, w, r.People).Denied
}

// DescribeUnadoptable names those of some sorted machines to which nobody can give the roster except in an emergency.
// It returns "" if there are none.
func DescribeUnadoptable(r *Roster, machines []string) string {
	adopt := policy.CallOf(MethodAdopt, nil)
	for _, person := range r.People {
		req := policy.Request{Who: r.SubjectOf(person), Count: 1, At: time.Now(), Timeless: true, Approvers: r.People}
		if machines = r.Policy.Decide(req, adopt, machines).Denied; len(machines) == 0 {
			return ""
		}
	}
	return fmt.Sprintf("%.200s cannot receive the roster, because no line lets anybody call %s there except in an "+
		"emergency; add such a line with: dominion roster edit", target.Fold(machines), MethodAdopt)
}
