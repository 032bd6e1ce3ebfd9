package agent

import (
	"bytes"
	"context"
	"crypto/x509"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"dominion/api/fleetpb"
	"dominion/call"
	"dominion/internal/sys/diskfree"
	"dominion/internal/sys/fileop"
	"dominion/internal/text/plainjson"
	"dominion/internal/trust/roster"
	"dominion/internal/trust/seal"
	"dominion/internal/work/backlog"
	"dominion/internal/work/steps"
	"dominion/module"
)

const (
	suffixFiles = ".files" // A folder with this suffix has the large files of the trail.
	trailRoom   = 64 << 10 // So many bytes are reserved, since a step may fill the disk.
)

// trail is the journal of one list: a StepOrder, and then each steps.Mark. A record is sealed JSON behind its length,
// which has four bytes.
type trail struct {
	root *os.Root
	key  seal.Key
	name string

	mu       sync.Mutex
	file     *os.File
	records  int
	broken   error
	hadZeros bool // hadZeros reports whether reopen has cut off zeros.
}

// StepOrder is a verified call. The seal vouches for it, so a later process checks only whether it may go on.
type StepOrder struct {
	Order    *call.Order   `json:"order"`
	Operator string        `json:"operator"`
	Cert     []byte        `json:"cert"`
	Comment  string        `json:"comment"`
	Salt     []byte        `json:"salt"`
	Args     []byte        `json:"args"`
	Overlord string        `json:"overlord"`
	Began    time.Time     `json:"began"`
	Timeout  time.Duration `json:"timeout_ns"`
	Slot     *SlotRun      `json:"slot,omitempty"`
	Evidence []byte        `json:"evidence,omitempty"`

	Allowance    time.Duration `json:"allowance_ns,omitempty"`
	IsInSequence bool          `json:"in_sequence,omitempty"`
}

func (s *schedule) newTrail(job string) *trail {
	return &trail{root: s.dir.Root(), key: s.key, name: dirSteps.In(job).Name}
}

// beginTrail also returns the trail after an error, for its removal.
func (s *schedule) beginTrail(w *Work) (*trail, error) {
	d := w.verdict
	t := s.newTrail(d.order.Job.String())
	err := t.root.MkdirAll(dirSteps.Name, 0o700)
	if err == nil {
		t.file, err = t.root.OpenFile(t.name, os.O_WRONLY|os.O_CREATE|os.O_EXCL|os.O_APPEND, 0o600)
	}
	if err == nil { // The first mark syncs it.
		err = errors.Join(fileop.SyncDir(t.root.Open, dirSteps.Name), t.write(StepOrder{
			Order: d.order, Operator: d.operator, Cert: d.cert.Raw, Comment: d.comment, Salt: d.salt,
			Args: d.steps.call.Args, Overlord: w.overlord, Began: d.steps.began, Timeout: w.timeout, Slot: d.steps.slot,
			Evidence: d.claim.Keep(), Allowance: w.allowance, IsInSequence: w.place.IsInSequence,
		}))
	}
	if err != nil {
		return t, fmt.Errorf("save the steps on the agent's disk: %w", fileop.Cause(err))
	}
	_ = diskfree.Reserve(filepath.Join(s.dir.Path(), t.name), trailRoom) // Some file systems cannot.
	return t, nil
}

func (t *trail) recordID() []byte { return fmt.Appendf(nil, "%s %d", t.name, t.records) }

func (t *trail) write(record any) error {
	plain, err := plainjson.Marshal(record)
	if err != nil {
		return err
	}
	sealed := t.key.Seal(t.recordID(), plain)
	t.records++
	_, err = t.file.Write(append(binary.BigEndian.AppendUint32(nil, uint32(len(sealed))), sealed...))
	return err
}

// add implements steps.Host.Save. A trail that lacks a mark is removed, or a step could run twice.
func (t *trail) add(m steps.Mark) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.broken != nil {
		return t.broken
	}
	if err := errors.Join(t.write(m), t.file.Sync()); err != nil {
		t.broken = fmt.Errorf("write to the agent's disk: %w", fileop.Cause(err))
		_ = t.root.Remove(t.name) // Nothing more can be done about such a disk.
	}
	return t.broken
}

// close leaves the trail to the next process.
func (t *trail) close() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.broken = os.ErrClosed
	t.file.Close()
}

// remove deletes the trail with its files. t may be nil.
func (t *trail) remove() {
	if t != nil {
		t.close()
		_, _ = t.root.RemoveAll(t.name+suffixFiles), t.root.Remove(t.name) // The next start tries again.
	}
}

// reopen reads the trail. It cuts off a last record that lacks bytes, because its step cannot have started. It does
// the same if zeros stand in their place, as after a power cut. Any other damage may hide a start, and is an error.
func (t *trail) reopen() (head StepOrder, marks []steps.Mark, err error) {
	whole, err := t.root.ReadFile(t.name)
	rest := whole
	for err == nil && len(rest) >= 4 && int64(len(rest)-4) >= int64(binary.BigEndian.Uint32(rest)) {
		end := 4 + int(binary.BigEndian.Uint32(rest))
		var plain []byte
		plain, err = t.key.Open(t.recordID(), rest[4:end])
		if err != nil && endsInZeros(rest, end) {
			t.hadZeros, err = true, nil
			break
		}

		if err == nil && t.records == 0 {
			err = json.Unmarshal(plain, &head)
		} else if err == nil {
			marks = append(marks, steps.Mark{})
			err = json.Unmarshal(plain, &marks[len(marks)-1])
		}
		rest, t.records = rest[end:], t.records+1
	}
	if err == nil && len(marks) == 0 {
		err = errors.New("no step had started")
	}
	if err == nil {
		t.file, err = t.root.OpenFile(t.name, os.O_WRONLY|os.O_APPEND, 0)
	}
	if err == nil {
		err = t.file.Truncate(int64(len(whole) - len(rest)))
	}
	return head, marks, err
}

// endsInZeros reports whether only zeros follow from within the record that ends at end. Fewer than four may be chance.
func endsInZeros(rest []byte, end int) bool {
	written := len(bytes.TrimRight(rest, "\x00"))
	return written < end && len(rest)-written >= 4
}

// resumeSteps goes on with the lists that an earlier process has left. It needs the site's modules.
func (a *Agent) resumeSteps(ctx context.Context) {
	names, err := a.schedule.dir.List(dirSteps.Name)
	if err != nil {
		a.log.Error("cannot read the saved state of unfinished steps", "error", err)
	}
	resumed := make(map[string]bool)
	for _, name := range names { // A trail sorts before its files.
		if name = strings.TrimSuffix(name, suffixFiles); resumed[name] {
			continue
		}
		t := a.schedule.newTrail(name)
		if err := a.resumeTrail(ctx, t); err != nil {
			a.log.Warn("cannot resume the job's steps", "job", name, "error", err)
			a.reportLostSteps(name)
			t.remove()
		}
		resumed[name] = true
	}
	a.recordLost(func(method string) bool { return method == steps.Method })
}

// detailLostSteps ends the result of a list whose trail cannot be used.
const detailLostSteps = "the job's saved progress cannot be read, so its cleanup steps (always: true) will not run"

// reportLostSteps tells the parts of a trail that cannot be used. The journal concludes an order itself.
func (a *Agent) reportLostSteps(job string) {
	for _, part := range a.parts {
		if part.LoseSteps != nil {
			part.LoseSteps(job, Failure(call.Errorf(call.Unknown, "the agent went down during the run; %s", detailLostSteps)))
		}
	}
}

func (a *Agent) resumeTrail(ctx context.Context, t *trail) error {
	h, marks, err := t.reopen()
	if err != nil {
		return err
	}
	w, err := a.NewStepWork(h)
	if err != nil {
		return err
	}
	if job := h.Order.Job; h.Slot == nil {
		a.states.disk.Continue(job)
		if state, _, _ := a.states.disk.Find(job); state != call.Started {
			return errors.New("the job has already finished")
		}
	} else if !a.findFinisher(w) {
		return errors.New("the run has already finished")
	}
	s := w.verdict.steps
	s.trail, s.began, s.resumed = t, h.Began, true
	w.allowance = h.Allowance
	w.extendsDeadline = h.Allowance > 0
	a.attachSteps(w, marks)
	if t.hadZeros { // A disk that ignores syncs may have lost the start of any further step.
		a.StopSteps(w, call.Errorf(call.Unknown, "the machine went down, and lost the latest records of its "+
			"progress"), false)
	}

	a.describeTurn(w)
	if w.kind == kindChange {
		w.place.Role = backlog.Resumed
		w.place.IsQueued = true
		w.place.IsInSequence = h.IsInSequence
	}
	a.workers.resume(ctx, w)
	return nil
}

// NewStepWork returns the work for a list that no session has just brought.
func (a *Agent) NewStepWork(h StepOrder) (*Work, error) {
	cert, err := x509.ParseCertificate(h.Cert)
	if err != nil {
		return nil, err
	}
	s, err := a.verifier.planSteps(&fleetpb.Call{Salt: h.Salt, Args: h.Args})
	if err == nil {
		err = s.Check()
	}
	if err != nil {
		return nil, err
	}
	s.slot = h.Slot
	method, _ := a.verifier.table().Lookup(steps.Method)
	return &Work{overlord: h.Overlord, timeout: h.Timeout, states: a.states.of(module.Change), verdict: verdict{
		order: h.Order, operator: h.Operator, cert: cert, method: method, line: s.Line(h.Salt), comment: h.Comment,
		salt: h.Salt, steps: s, claim: roster.Restore(h.Evidence),
	}}, nil
}
