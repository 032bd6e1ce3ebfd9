package directory

import (
	"errors"
	"slices"
	"strings"
	"time"
	"unique"

	"dominion/api/apipb"
	"dominion/internal/machine/label"
	"dominion/internal/text/nameset"
	"dominion/internal/text/truncate"
	"dominion/internal/wire/session"
	"dominion/internal/work/maintenance"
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
	copied  *session.MachineRecord // copied is nil outside a Copy.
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

// IsEphemeral reports whether the record is that of an ephemeral machine.
func (r *Record) IsEphemeral() bool { return r.sinceMs != 0 }

// ToMarks returns the record under the name of its author.
func (r *Record) ToMarks(author string) session.Marks {
	return session.Marks{Author: author, Labels: r.Labels(), Groups: r.Groups, Maintenance: r.Maintenance}
}

func (r *Record) encode() session.MachineRecord {
	if r.copied != nil {
		return *r.copied
	}
	return session.MachineRecord{Marks: r.ToMarks(""), SinceMs: r.sinceMs}
}

// readRecord checks a record that comes from outside. Only that of a copy keeps the marks of other authors.
func readRecord(in session.MachineRecord, isCopy bool) (*Record, error) {
	out := &Record{sinceMs: in.SinceMs, size: MeasureRecord(&in)}
	if isCopy {
		out.copied = &session.MachineRecord{SinceMs: in.SinceMs, Above: in.Above, Aside: in.Aside, IsPartial: in.IsPartial}
		return out, errors.Join(cleanAll(in.Above), cleanAll(in.Aside))
	}

	own, err := cleanMarks(in.Marks)
	if err != nil {
		return nil, err
	}
	var lines []string
	for _, key := range label.Set(in.Labels).Keys() {
		lines = append(lines, key, "=", in.Labels[key], "\n")
	}
	out.labels = strings.Join(lines, "")
	out.Groups = own.Groups
	out.Maintenance = own.Maintenance
	return out, nil
}

// cleanAll is cleanMarks in place.
func cleanAll(all []session.Marks) (err error) {
	for i, m := range all {
		if all[i], err = cleanMarks(m); err != nil {
			return err
		}
	}
	return nil
}

// cleanMarks checks marks that come from outside, and bounds their texts and times.
func cleanMarks(in session.Marks) (session.Marks, error) {
	out := session.Marks{Author: truncate.Line(in.Author, maxText), Labels: in.Labels}
	if err := label.Set(in.Labels).Check(); err != nil {
		return out, errMalformed("%v", err)
	}
	for _, group := range in.Groups {
		if err := checkGroupName(group); err != nil {
			return out, err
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

// EncodePeriods converts periods for a record.
func EncodePeriods(periods []maintenance.Period) (out []session.MapMaintenance) {
	for _, p := range periods {
		out = append(out, session.MapMaintenance{
			SinceMs: apipb.Millis(p.Since), UntilMs: apipb.Millis(p.Until), Operator: p.By, Reason: p.Reason,
			HasBegun: !p.IsPlanned,
		})
	}
	return out
}

// DecodePeriod is the inverse of EncodePeriods for one period of an author.
func DecodePeriod(p session.MapMaintenance, author string) maintenance.Period {
	return maintenance.Period{
		Since: time.UnixMilli(p.SinceMs).UTC(), Until: time.UnixMilli(p.UntilMs).UTC(), By: p.Operator, Reason: p.Reason,
		IsPlanned: !p.HasBegun, Site: author,
	}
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
	size := measureMarks(r.Marks)
	for _, m := range slices.Concat(r.Above, r.Aside) {
		size += measureMarks(m)
	}
	return size
}

func measureMarks(m session.Marks) int {
	size := len(m.Author) + 2*entryBytes
	for key, value := range m.Labels {
		size += len(key) + len(value) + entryBytes
	}
	for _, group := range m.Groups {
		size += len(group) + entryBytes
	}
	for _, p := range m.Maintenance {
		size += len(p.Operator) + len(p.Reason) + 6*entryBytes
	}
	return size
}
