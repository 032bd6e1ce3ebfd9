package funcface

import (
	"crypto/x509"
	"testing"

	"dominion/api/auditpb"
	"dominion/audit"
	"dominion/call"
	"dominion/internal/func/funcd"
	"dominion/internal/minion/agent"
	"dominion/internal/minion/gatherer"
	. "dominion/internal/minion/miniontest"
	"dominion/internal/minion/miniontest/parttest"
	"dominion/internal/trust/pki"
)

func newRecorder(t *testing.T, change func(*agent.Options)) (funcRecorder, *parttest.Machine) {
	m := parttest.New(t)
	change(&m.Options)
	m.Restart()
	return funcRecorder{m.Agent, newRecordsReport(new(leafLog))}, m
}

func TestFuncFaceAdmitsOnlyCertificatesThatItCanJudge(t *testing.T) {
	t.Parallel()
	a := parttest.New(t, gatherer.Part("", nil))
	f := a.Fleet
	PutFile(t, a.Path(agent.FileRevocations.Name), "noise")
	a.Restart()
	admit := func(c *x509.Certificate) error {
		_, err := a.AdmitAny([]*x509.Certificate{c})
		return err
	}
	WantErrorCode(t, admit(f.Alice.Cert), call.Unavailable)
	Must[uint64](t)(a.TakeRevocations(f.Revoking(t, 1, f.Alice.Cert)))
	WantErrorCode(t, admit(f.Alice.Cert), call.Revoked)
	WantNil(t, admit(f.Overlord.Leaf))
	WantError(t, admit(NewFleet(t).Alice.Cert), pki.ErrUntrusted.Error())
	if facts := ListFacts(a.Agent); facts != nil {
		t.Errorf("facts before any were gathered: %v", facts)
	}
}

func TestFuncCallThatCannotBeRecordedDoesNotBegin(t *testing.T) {
	t.Parallel()
	disk := new(FullDisk)
	r := funcd.Record{Caller: "operator/alice", Method: "test.ping"}
	without, _ := newRecorder(t, func(*agent.Options) {})
	without.Refused(r)
	WantError(t, without.Begin(r), "has no audit log")

	k, _ := newRecorder(t, func(o *agent.Options) { o.Own = disk })
	WantError(t, k.Begin(r), "disk full; nothing was run")
	k.End(r)
	WantError(t, k.Begin(r), "disk full; nothing was run")
	disk.Set(true)
	WantNil(t, k.Begin(r))
	r.Whole = true
	WantNil(t, k.Begin(r))
	var stages []uint32
	for _, m := range disk.Records {
		stages = append(stages, m.Stage)
	}
	if len(stages) != 3 || [3]uint32(stages) != [3]uint32{stageEnded, stageBegun, stageWhole} {
		t.Errorf("stages %v; want the late end first", stages)
	}
}

// choosyLog is an own log that takes every record for invalid.
type choosyLog struct{}

func (choosyLog) Append(*auditpb.MinionRecord) (int64, error) { return 0, audit.ErrRecord }

func TestInvalidRecordIsReportedAndStopsNothing(t *testing.T) {
	t.Parallel()
	k, a := newRecorder(t, func(o *agent.Options) { o.Own = choosyLog{} })
	f, log := a.Fleet, a.Book
	WantErrorCode(t, k.Begin(funcd.Record{}), call.Internal)
	k.End(funcd.Record{})
	k.Refused(funcd.Record{})
	p, c := Piped(t, a, NewOverlord(t, f)), f.Call(t, Draft{Method: "test.ping"})
	WantCode(t, p.Do(c), call.OK)
	WantCode(t, p.Do(c), call.Repeated)
	log.Want(t, `"cannot record the result of a Func call in the audit log"`, 1)
	log.Want(t, `"cannot record the call in the audit log"`, 1)
	log.Want(t, `"cannot record the refused call in the audit log"`, 2)
}
