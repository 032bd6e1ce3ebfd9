package job

import (
	"time"

	"google.golang.org/protobuf/encoding/protowire"
)

// NoteWaited records that a machine's call waits for its turn, or has waited. Its timeout stands still meanwhile, for
// at most its own length. So its deadline moves by one timeout, however often it waits.
func (r *Run) NoteWaited(machine string) {
	if r.Plan.ExtendsDeadline && r.Awaits(machine) {
		r.waited.add(machine)
	}
}

// NoteWaitedBelow is NoteWaited for all calls that a sub-overlord has. It enforces the deadline of each call itself.
func (r *Run) NoteWaitedBelow(hop string) {
	for i, machine := range r.Plan.Machines() {
		if r.Routes.hopOf(i) == hop {
			r.NoteWaited(machine)
		}
	}
}

// AnyWaited returns a channel that is closed when the first deadline is extended.
func (r *Run) AnyWaited() <-chan struct{} { return r.waited.first }

// HasWaited reports whether NoteWaited has recorded a machine.
func (r *Run) HasWaited(machine string) bool { return r.waited.has(machine) }

// ListWaited returns the machines whose deadlines are extended, in no order.
func (r *Run) ListWaited() []string { return r.waited.list() }

// extendDeadline returns a deadline, or a later one if a call at one of the positions has waited. Zero stays zero,
// because such a job has no timeout.
func (r *Run) extendDeadline(deadline time.Time, at ...int32) time.Time {
	for _, i := range at {
		if r.waited.has(r.name(int(i))) {
			return deadline.Add(r.Plan.Timeout)
		}
	}
	return deadline
}

func (d *driver) findDeadline(i int) time.Time { return d.r.extendDeadline(d.deadline, int32(i)) }

func (b *batch) findDeadline() time.Time { return b.r.extendDeadline(b.deadline, b.at...) }

// appendAge adds Call.age_us to the own part of a call that has waited. A restarted agent needs it to keep the
// call's place, and to limit its further waits. An order that waits for machines has times of its own for that.
func (d *driver) appendAge(part []byte, machine string) []byte {
	if d.r.Plan.Wait || !d.r.HasWaited(machine) {
		return part
	}
	part = protowire.AppendTag(part, 15, protowire.VarintType)
	return protowire.AppendVarint(part, uint64(max(time.Since(d.begun).Microseconds(), 1)))
}
