package client

import (
	"cmp"
	"context"
	"crypto/sha256"
	"fmt"
	"io"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"dominion/api/apipb"
	"dominion/blob"
	"dominion/call"
	"dominion/internal/trust/roster"
	"dominion/internal/work/approval"
)

// ReviewRow is one thing that an approver has to read. Its texts are escaped.
type ReviewRow = approval.Row

// Review is a request as this program has computed it from the signed bytes.
type Review struct {
	Request
	Rows       []ReviewRow `json:"rows"` // It is empty once the overlord has dropped the arguments.
	ApprovedBy []string    `json:"approved_by"`

	roster *Roster
	work   *approval.Description // It is nil if Rows is empty.
	reader string
}

// Review fetches and verifies the request whose digest begins with a word.
func (c *Conn) Review(ctx context.Context, word string) (*Review, error) {
	v, err := c.findOwnRoster(ctx)
	if v == nil || err != nil {
		return nil, cmp.Or(err, error(errNoPerson))
	}
	r, m, err := c.readRequest(ctx, roster.Shorten(word), true)
	if err != nil {
		return nil, err
	} else if !strings.HasPrefix(r.Digest, word) {
		return nil, call.Errorf(call.Denied, "asked for request %.64s, but the overlord sent a different one", word)
	}
	out := &Review{Request: r, Rows: []ReviewRow{}, roster: v, reader: c.context.Operator}
	out.ApprovedBy = append([]string{}, slices.Sorted(maps.Keys(v.ListApprovals(r.evidence)))...)
	if r.State != roster.Waiting && r.State != roster.Approved && r.Kind != roster.Right {
		return out, nil
	}
	opened, err := approval.Open(m, c.trust)
	if err = cmp.Or(err, v.CheckAuthor(roster.Claim{Evidence: r.evidence})); err != nil {
		return nil, err
	}
	out.work, err = opened.Describe(func(d blob.Digest, size int64, to io.Writer) error {
		return c.fetchRequestFile(ctx, r.ID, d, size, to)
	})
	if err != nil {
		return nil, fmt.Errorf("the request cannot be shown, so it cannot be approved: %w", err)
	}
	out.Rows = out.work.Rows
	return out, nil
}

func (c *Conn) fetchRequestFile(ctx context.Context, id string, d blob.Digest, size int64, to io.Writer) error {
	sum, ask := sha256.New(), &apipb.ReadRequestFileRequest{Id: id, Digest: d.String()}
	for ask.Offset < size {
		resp, err := c.Rosters.ReadRequestFile(ctx, ask)
		if err != nil {
			return err
		} else if len(resp.Data) == 0 {
			break
		}
		if _, err := io.MultiWriter(sum, to).Write(resp.Data); err != nil {
			return err
		}
		ask.Offset += int64(len(resp.Data))
	}
	if ask.Offset != size || blob.Digest(sum.Sum(nil)) != d {
		return call.Errorf(call.Denied, "the overlord's copy of the file does not match the signature (expected "+
			"%s); if the copy is damaged, the author can replace it by repeating the command", d)
	}
	return nil
}

// CheckOpen returns why this operator cannot approve the request, or nil.
func (r *Review) CheckOpen() error {
	switch {
	case r.State != roster.Waiting || r.work == nil:
		return call.Errorf(call.Conflict, "the request %s is no longer waiting for approval: %s", r.ID, r.Detail)
	case r.Author == r.reader:
		return call.Errorf(call.Denied, "you cannot approve your own request; ask one of: %s",
			strings.Join(r.Approvers, ", "))
	case slices.Contains(r.ApprovedBy, r.reader):
		return call.Errorf(call.Conflict, "you have already approved this request; %s", r.Detail)
	}
	return nil
}

// Approve signs exactly what a review has shown.
func (c *Conn) Approve(ctx context.Context, r *Review) (Request, error) {
	if err := r.CheckOpen(); err != nil {
		return Request{}, err
	}
	signature, err := c.signPersonally(ctx, r.roster.KeysOf(r.reader), "", roster.ApproverSpace, r.evidence.Encode())
	if err != nil {
		return Request{}, err
	}
	return c.answerRequest(ctx, &apipb.AnswerRequestRequest{Id: r.ID, Approval: signature})
}

// Save makes a directory with the statement, its signatures, and each file of the order under its digest. It uses the
// context of Conn.Review.
func (r *Review) Save(dir string) error {
	signatures := r.roster.ListApprovals(r.evidence)
	if r.roster.Has(r.Author) { // Another name could be a path.
		signatures[r.Author] = r.evidence.Signed.Signature
	}
	if err := r.roster.Export(dir, "statement", r.evidence.Encode(), signatures); err != nil || r.work == nil {
		return err
	}
	for d, size := range r.work.Files {
		f, err := os.Create(filepath.Join(dir, d.String()))
		if err != nil {
			return err
		}
		if err := cmp.Or(r.work.Fetch(d, size, f), f.Close()); err != nil {
			return cmp.Or(err, os.Remove(f.Name()))
		}
	}
	return nil
}
