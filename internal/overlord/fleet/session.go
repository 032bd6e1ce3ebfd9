package fleet

import (
	"context"
	"encoding/json"
	"time"

	"google.golang.org/protobuf/proto"

	"dominion/api/fleetpb"
	"dominion/call"
	"dominion/internal/session"
	"dominion/internal/truncate"
)

// CallJSON calls one of the session's own methods.
func CallJSON(ctx context.Context, s *session.Session, method string, args, result any) error {
	b, err := json.Marshal(args)
	if err == nil {
		b, err = s.Call(ctx, method, b)
	}
	if err != nil {
		return err
	}
	return json.Unmarshal(b, result)
}

// CallTimeout is the timeout of a session's own methods, in both directions.
const CallTimeout = 30 * time.Second

// BirthOf returns when a minion's journal began, by an overlord's clock: now, if
// no overlord has seen it before.
func BirthOf(hello *fleetpb.Hello, now time.Time) time.Time {
	if hello.JournalBirthMs > 0 {
		return time.UnixMilli(hello.JournalBirthMs)
	}
	return now
}

// NotTaken says why a minion did not take what it was sent; empty: it did.
func NotTaken(body []byte) string {
	var r fleetpb.Result
	switch err := proto.Unmarshal(body, &r); {
	case err != nil:
		return "its answer cannot be read"
	case r.Code != 0:
		return truncate.Bytes(call.Code(r.Code).String()+": "+r.Detail, 300)
	}
	return ""
}
