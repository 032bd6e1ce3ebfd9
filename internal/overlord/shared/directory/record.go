package directory

import (
	"slices"
	"strings"
	"unique"

	"dominion/internal/machine/label"
	"dominion/internal/text/nameset"
	"dominion/internal/text/truncate"
	"dominion/internal/wire/session"
)

const (
	maxText    = 500 // maxText bounds the operator and the reason of a maintenance.
	entryBytes = 16  // entryBytes is what a name, label, group or maintenance counts beside its text.
)

// Record is what one sub-overlord says of a machine. The zero value says nothing.
type Record struct {
	Groups      []string // Groups has the static ones, sorted.
	Maintenance []session.MapMaintenance

	// labels has a line KEY=VALUE for each label, sorted. A map would take four times the memory.
	labels  string
	sinceMs int64
	size    int
}

// Labels returns a new set of the machine's labels.
func (r *Record) Labels() label.Set {
	if r.labels == "" {
		return nil
	}
	labels := make(label.Set)
	for line := range strings.Lines(r.labels) {
		key, value, _ := strings.Cut(line[:len(line)-1], "=")
		labels[key] = value
	}
	return labels
}

// covers reports whether the record, which may be nil, has each group of another, and a value for each of its labels.
func (r *Record) covers(other *Record) bool {
	if r == nil {
		r = new(Record)
	}

	labels := r.Labels()
	for key := range other.Labels() {
		if _, isSet := labels[key]; !isSet {
			return false
		}
	}
	return !slices.ContainsFunc(other.Groups, func(group string) bool { return !slices.Contains(r.Groups, group) })
}

func (r *Record) encode() session.MachineRecord {
	return session.MachineRecord{Labels: r.Labels(), Groups: r.Groups, Maintenance: r.Maintenance, SinceMs: r.sinceMs}
}

// readRecord checks a record that comes from outside.
func readRecord(in session.MachineRecord) (*Record, error) {
	if err := label.Set(in.Labels).Check(); err != nil {
		return nil, errMalformed("%v", err)
	}

	var lines []string
	for _, key := range label.Set(in.Labels).Keys() {
		lines = append(lines, key, "=", in.Labels[key], "\n")
	}
	out := &Record{labels: strings.Join(lines, ""), sinceMs: in.SinceMs, size: MeasureRecord(&in)}
	for _, group := range in.Groups {
		if err := checkGroupName(group); err != nil {
			return nil, err
		}
		out.Groups = append(out.Groups, unique.Make(group).Value())
	}
	out.Groups = nameset.Sort(out.Groups)
	for _, p := range in.Maintenance {
		p.Operator = truncate.Line(p.Operator, maxText)
		p.Reason = truncate.Line(p.Reason, maxText)
		p.SinceMs = BoundTime(p.SinceMs)
		p.UntilMs = BoundTime(p.UntilMs)
		out.Maintenance = append(out.Maintenance, p)
	}
	return out, nil
}

// BoundTime drops a time that RFC 3339 cannot write, since one such time would spoil a whole list.
func BoundTime(ms int64) int64 {
	const year10000 = 253_402_300_800_000
	if ms < 0 || ms >= year10000 {
		return 0
	}
	return ms
}

// MeasureRecord estimates the encoded size of a record.
func MeasureRecord(r *session.MachineRecord) int {
	size := 2 * entryBytes
	for key, value := range r.Labels {
		size += len(key) + len(value) + entryBytes
	}
	for _, group := range r.Groups {
		size += len(group) + entryBytes
	}
	for _, p := range r.Maintenance {
		size += len(p.Operator) + len(p.Reason) + 6*entryBytes
	}
	return size
}
