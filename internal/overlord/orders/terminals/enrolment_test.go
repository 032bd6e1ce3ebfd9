package terminals

import (
	"bytes"
	"encoding/json"
	"testing"

	"golang.org/x/mod/sumdb/tlog"
	"google.golang.org/protobuf/proto"

	"dominion/api/auditpb"
	"dominion/api/fleetpb"
	"dominion/audit"
	"dominion/call"
	"dominion/internal/wire/session"
	"dominion/internal/wire/stream"
	"dominion/internal/work/job"
)

// enrol puts a certificate of a machine on the audit log, and returns its digest.
func (s *site) enrol(machine string, n byte) []byte {
	digest := bytes.Repeat([]byte{n}, 32)
	rec := &auditpb.Record{Actor: "local/root", Action: "cert.sign", Subject: "minion/" + machine, Digest: digest}
	must(s.t, s.Storage.Record(s.t.Context(), rec))
	return digest
}

func (s *site) askAsParent(id string, digest []byte, remembered ...[]byte) (stream.EnrolmentResult, error) {
	args, err := json.Marshal(stream.EnrolmentArgs{Job: id, Digest: digest, Checkpoints: remembered})
	must(s.t, err)
	out, err := s.EnrolmentForParent(s.t.Context(), args)
	result, _ := out.(stream.EnrolmentResult)
	return result, err
}

func TestEnrolmentIsProvedOnlyForTheMachineOfTheJob(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	s.enrol("web1", 1)
	_, remembered := s.Storage.DB.Checkpoint()
	digest, other, id := s.enrol("web1", 2), s.enrol("web2", 3), s.startPart("web1")
	var out stream.EnrolmentResult
	s.faults.Sweep(t, "terminals.(*Service).prove", func() (err error) {
		out, err = s.askAsParent(id, digest, remembered)
		return err
	})
	var head fleetpb.LogHead
	must(t, proto.Unmarshal(out.Head, &head))
	at, err := audit.PeekCheckpoint(head.Checkpoint)
	must(t, err)
	var proof tlog.RecordProof
	for _, hash := range out.Proof {
		proof = append(proof, tlog.Hash(hash))
	}
	must(t, tlog.CheckRecord(proof, at.Size, at.Root, out.Index, tlog.RecordHash(out.Leaf)))
	if !bytes.Contains(out.Leaf, digest) {
		t.Errorf("the record %q is that of another certificate", out.Leaf)
	}

	_, err = s.askAsParent(id, other)
	wantCode(t, "the certificate of another machine", err, call.Denied)
	_, err = s.askAsParent(s.start(stream.MethodTunnel, on("web1")), digest)
	wantCode(t, "an order given here", err, call.Denied)
	_, err = s.EnrolmentForParent(t.Context(), []byte(`{"job": "`+id+`", "digest": 5}`))
	wantCode(t, "broken arguments", err, call.Invalid)
}

func TestSubOverlordProvesTheEnrolmentOfItsMachine(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	// It answers with the digest of the question.
	s.connect("overlord/low", func(ss *session.Session, id uint64, c *fleetpb.Call) {
		var in stream.EnrolmentArgs
		if c.Method == session.MethodEnrolment && json.Unmarshal(c.Args, &in) == nil {
			_ = ss.Reply(id, &fleetpb.Result{Output: in.Digest})
		}
	})
	reach := &fleetpb.Branch{Name: s.Config.Name, Below: []*fleetpb.Branch{{Name: "low", Machines: "far1"}}}
	id := s.start(stream.MethodTunnel, job.Whom{Names: []string{"far1"}, Reach: reach, Part: true})
	if out, err := s.askAsParent(id, []byte(`{"index": 7}`)); err != nil || out.Index != 7 {
		t.Errorf("its answer arrives as %+v, %v", out, err)
	}
	_, err := s.askAsParent(id, []byte("["))
	wantCode(t, "a broken answer", err, call.Unavailable)
}
