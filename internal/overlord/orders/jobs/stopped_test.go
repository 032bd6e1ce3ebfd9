package jobs

import (
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"testing"
	"time"

	"dominion/call"
	"dominion/internal/work/job"
)

// A job that the overlord's end cuts off is open in the store: a machine that
// says at that moment that it has finished it must go on keeping its result, so
// the job is not taken for one that nobody knows.
func TestJobCutOffStaysKnown(t *testing.T) {
	t.Parallel()
	names := []string{"m1"}
	tree, err := call.NewNames(names)
	if err != nil {
		t.Fatal(err)
	}
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	now, salt, args := time.Now().Truncate(time.Millisecond), make([]byte, call.SaltSize), []byte("{}")
	order := &call.Order{
		Job: call.NewJobID(now), Method: "test.ping", ArgsDigest: call.Digest(salt, args), IssuedAt: now, NotBefore: now,
		Expiry: now.Add(time.Hour), Count: 1, Root: tree.Root(),
	}
	signed, err := call.Sign(order, key, []byte("cert"))
	if err != nil {
		t.Fatal(err)
	}
	spec := job.Spec{Signed: signed, Salt: salt, Args: args, Timeout: time.Minute}
	p, err := job.NewPlan(job.Request{Spec: spec, Whom: job.Whom{Names: names}})
	if err != nil {
		t.Fatal(err)
	}
	o := opened(t)
	var stop context.CancelFunc
	o.Life, stop = context.WithCancel(t.Context())
	stop()
	r := o.newRunning(t.Context(), p, nil)
	o.Table.add(r)
	o.carryOut(r)
	if o.Table.job(order.Job) == nil {
		t.Error("the job is off the table, and is not closed")
	}
}
