package store

import (
	"context"
	"errors"

	"google.golang.org/protobuf/proto"

	"dominion/api/auditpb"
	"dominion/call"
	"dominion/internal/store/scan"
	"dominion/internal/text/truncate"
)

// A sub-overlord has one job for each stage of a rollout, and each comes with the names of the whole order. Only the
// first job, which has the order's id, stores a long list of them.
const (
	maxRepeatedNames = 256 // maxRepeatedNames is in bytes of the folded list.
	namesInFirstJob  = "=" // namesInFirstJob replaces the list in the routes of a later job.
)

// OmitRepeatedNames removes the order's names from a new job and its record, if the order's first job has them. It
// also cuts the target, which may list them.
func (tx *Tx) OmitRepeatedNames(ctx context.Context, j *Job, record *auditpb.Order) error {
	isFromParent := record.GetReach() != ""
	if !isFromParent || len(record.Names) <= maxRepeatedNames {
		return nil
	}

	_, err := tx.findFirstJob(ctx, j.Order)
	if errors.Is(err, ErrNotFound) {
		return nil
	}
	if err != nil {
		return err
	}
	record.Names = ""
	j.Target = truncate.Bytes(j.Target, maxRepeatedNames)
	return j.setOrderNames(namesInFirstJob)
}

// restoreNames reverses OmitRepeatedNames for an open job. After damage, it leaves a job whose Request fails.
func (r *Reader) restoreNames(ctx context.Context, j *Job) error {
	if routes, _ := j.Routes(); routes.Names != namesInFirstJob {
		return nil
	}

	var first Job
	num, err := r.findFirstJob(ctx, j.Order)
	if err == nil {
		first.Delegated, err = scan.One(ctx, r.q, scan.Bytes, "job", "SELECT delegated FROM jobs WHERE num = $1", num)
	}
	if routes, _ := first.Routes(); routes.Names != "" {
		return j.setOrderNames(routes.Names)
	}
	if errors.Is(err, ErrNotFound) {
		return nil
	}
	return err
}

// findFirstJob returns the number of an order's first job. It ignores another order with the same id.
func (r *Reader) findFirstJob(ctx context.Context, order []byte) (int64, error) {
	o, err := call.ParseOrder(order)
	if err != nil {
		return 0, ErrNotFound
	}
	const query = "SELECT num FROM jobs WHERE id = $1 AND order_bytes = $2"
	return scan.One(ctx, r.q, scan.Int, "job "+o.Job.String(), query, o.Job[:], order)
}

func (j *Job) setOrderNames(folded string) error {
	routes, err := j.Routes()
	if err != nil {
		return err
	}
	routes.Names = folded
	j.Delegated, err = proto.Marshal(routes)
	return err
}
