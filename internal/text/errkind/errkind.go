// Package errkind tells apart errors that share a call.Code, also across the API. A handler returns Mark(err, kind).
// The caller makes its request with Keep(ctx), and asks Is(err, kind).
package errkind

import (
	"context"
	"errors"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/types/known/wrapperspb"
)

// Header is the metadata key of a Kind.
const Header = "dominion-kind"

// Kind is a cause on which a caller acts. Its value is part of the API.
type Kind string

// These are the kinds.
const (
	Standby     Kind = "standby"      // This host of the overlord is not the active one.
	NewKeyFits  Kind = "new-key-fits" // The key is revoked, and the request's token admits another one.
	DeniedOn    Kind = "denied-on"    // The policy forbids a call. The subject has the folded machines.
	Unconfirmed Kind = "unconfirmed"  // A change needs the number of the machines that the subject names.
)

type markedError struct {
	error
	kind    Kind
	subject string
}

// Unwrap returns the error without its kind.
func (e *markedError) Unwrap() error { return e.error }

// Mark gives an error a kind. Its text and code stay.
func Mark(err error, kind Kind) error { return MarkAbout(err, kind, "") }

// MarkAbout is Mark for a kind with a subject.
func MarkAbout(err error, kind Kind, subject string) error {
	if err == nil || kind == "" {
		return err
	}
	return &markedError{err, kind, subject}
}

// Is reports whether an error is of a kind.
func Is(err error, kind Kind) bool {
	_, ok := Find(err, kind)
	return ok
}

// Find returns the subject of an error, if the error is of a kind.
func Find(err error, kind Kind) (subject string, ok bool) {
	marked, isMarked := errors.AsType[*markedError](err)
	if !isMarked || marked.kind != kind {
		return "", false
	}
	return marked.subject, true
}

// Attach adds the kind of err to its wire form. The subject is a detail, because it may be too long for a header.
func Attach(wire *connect.Error, err error) {
	marked, ok := errors.AsType[*markedError](err)
	if !ok {
		return
	}

	wire.Meta().Set(Header, string(marked.kind))
	if detail, err := connect.NewErrorDetail(wrapperspb.String(marked.subject)); err == nil && marked.subject != "" {
		wire.AddDetail(detail)
	}
}

type keepKey struct{}

// Keep returns a context whose requests keep the kinds of their errors. Others lose them, because package client
// promises users' programs a plain *call.Error.
func Keep(ctx context.Context) context.Context { return context.WithValue(ctx, keepKey{}, true) }

// Restore gives err the kind that its wire form has, if ctx is from Keep.
func Restore(ctx context.Context, wire *connect.Error, err error) error {
	if ctx.Value(keepKey{}) == nil {
		return err
	}

	var subject string
	for _, detail := range wire.Details() {
		value, _ := detail.Value() // A detail that cannot be read is no subject.
		if text, ok := value.(*wrapperspb.StringValue); ok {
			subject = text.GetValue()
		}
	}
	return MarkAbout(err, Kind(wire.Meta().Get(Header)), subject)
}
