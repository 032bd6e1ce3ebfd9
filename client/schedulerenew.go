package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"strconv"
	"strings"

	"dominion/blob"
	"dominion/call"
	"dominion/internal/text/phrase"
	"dominion/internal/trust/consent"
	"dominion/internal/trust/roster"
	"dominion/internal/work/approval"
	"dominion/internal/work/schedules"
	"dominion/target"
)

// checkRenewal keeps an operator of a roster from signing steps that she has never seen, or has replaced since. s has
// the new end, and loses a comment that she has not signed. The schedule must be signed with the returned context.
// change is nil if the target stays as it was signed.
func (c *Conn) checkRenewal(
	ctx context.Context, s *Schedule, change *retargeting, opt Options,
) (context.Context, error) {
	v, err := c.findOwnRoster(ctx)
	if v == nil || err != nil {
		return consent.WithholdSignature(ctx), err
	}
	doc, err := s.signed.Open(c.trust)
	if err != nil {
		return ctx, err
	}
	if v.CheckAuthor(doc.Claim) != nil || s.Signer != c.context.Operator {
		return ctx, fmt.Errorf("%s is not signed with one of your keys in the roster, so its steps may have been "+
			"forged by the overlord; specify them again with dominion schedule set", s.Name)
	}
	if roster.HideComment(s.signed.Salt, settleComment(s.Comment)) != doc.Claim.Comment {
		c.notify("the comment was omitted, because it differs from the one that you signed")
		s.Comment = ""
	}

	standing := c.findSignedSchedule(v.Fleet, s.Name).Compare(doc.Serial, s.signed.Body)
	if opt.ConfirmRenewal == nil {
		return ctx, cmp.Or(refuseUnseen(s.Name, standing), refuseUnseenGains(s.Name, change))
	}
	text, err := describeRenewal(s, change, standing)
	if err != nil {
		return ctx, err
	}
	return ctx, opt.ConfirmRenewal(ctx, text, standing == consent.Outdated)
}

// refuseUnseen decides for a caller who cannot ask.
func refuseUnseen(name string, standing consent.Standing) error {
	if standing == consent.Last {
		return nil
	}
	return call.Errorf(call.Unconfirmed, "this is not the latest version of %s signed on this computer, so the "+
		"overlord may have restored an older one; review and sign it on a terminal with dominion schedule sign, or "+
		"specify its steps again with dominion schedule set", name)
}

// refuseUnseenGains keeps the overlord from adding machines to a signature when nobody watches.
func refuseUnseenGains(name string, change *retargeting) error {
	if change == nil || len(change.gains) == 0 {
		return nil
	}
	return call.Errorf(call.Unconfirmed, "according to the overlord, the schedule %s would now also run on %s; "+
		"confirm that on a terminal, or add --yes",
		name, target.Fold(change.gains))
}

// describeRenewal takes all that it says from the signed bytes, apart from the change of machines.
func describeRenewal(s *Schedule, change *retargeting, standing consent.Standing) (string, error) {
	doc := s.doc
	request := approval.Request{
		Evidence: doc.Claim.Evidence, Comment: s.Comment, Schedule: doc, Method: MethodSteps, Args: s.signed.Args,
	}
	d, err := request.Describe(func(blob.Digest, int64, io.Writer) error {
		return errors.New("one of the schedule's files is missing")
	})
	if err != nil {
		return "", fmt.Errorf("describe the schedule %s: %w", s.Name, err)
	}

	var text strings.Builder
	add := func(name, value string) { fmt.Fprintf(&text, "%-11s %s\n", name, value) }
	for _, row := range d.Rows {
		if row.Name == "until" && !s.Until.Equal(doc.Until) {
			row.Value = phrase.StampOf(&s.Until) + ", instead of " + row.Value
		}
		add(row.Name, row.Value)
		for _, line := range row.Lines {
			fmt.Fprintf(&text, "    | %s\n", line) // The mark keeps a line of a file from passing for a row.
		}
	}
	if change != nil {
		add("typed as", strconv.Quote(s.TypedTarget))
		add("gains", cmp.Or(target.Fold(change.gains), "no machine"))
		add("loses", cmp.Or(target.Fold(change.loses), "no machine"))
	}
	add("version", "of "+phrase.StampOf(&doc.From)+", "+map[consent.Standing]string{
		consent.Last:     "the latest one signed on this computer",
		consent.Unknown:  "unknown to this computer; check that it is your latest version",
		consent.Outdated: "OUTDATED: it has since been replaced or stopped from this computer",
	}[standing])
	return text.String(), nil
}

func (c *Conn) findSignedSchedule(fleet, name string) consent.Document {
	return consent.FindSchedule(filepath.Dir(c.context.dir), fleet, name)
}

// rememberSchedule records a version that the overlord has accepted, if it has a personal signature.
func (c *Conn) rememberSchedule(doc schedules.Document, signed schedules.Signed) {
	claim := roster.Restore(signed.Evidence)
	if claim.Evidence == nil {
		return
	}
	if err := c.findSignedSchedule(claim.Fleet, doc.Name).Remember(doc.Serial, signed.Body); err != nil {
		c.notify("cannot record the new version of %s on this computer: %v", doc.Name, err)
	}
}

// rememberStop keeps a stopped schedule from being renewed without a question.
func (c *Conn) rememberStop(name string, serial uint64) {
	if c.context == nil {
		return
	}
	fleet, err := c.known.shelf.readFleet()
	if err != nil { // This computer knows no roster, so it has signed nothing under one.
		return
	}
	if err := c.findSignedSchedule(fleet, name).RememberStop(serial); err != nil {
		c.notify("cannot record on this computer that %s is stopped: %v", name, err)
	}
}
