package sessiontable

import (
	"time"

	"google.golang.org/protobuf/proto"

	"dominion/api/fleetpb"
	"dominion/call"
	"dominion/internal/text/truncate"
)

// CallTimeout is the timeout of session methods, in both directions.
const CallTimeout = 30 * time.Second

// JournalBirth returns when an overlord first saw a minion's journal, which is now for a new journal.
func JournalBirth(hello *fleetpb.Hello, now time.Time) time.Time {
	if hello.JournalBirthMs > 0 {
		return time.UnixMilli(hello.JournalBirthMs)
	}
	return now
}

// ResultError returns the error text in a minion's encoded result, or "" on success.
func ResultError(body []byte) string {
	var r fleetpb.Result
	switch err := proto.Unmarshal(body, &r); {
	case err != nil:
		return "its response cannot be read"
	case r.Code != 0:
		return truncate.Bytes(call.Code(r.Code).String()+": "+r.Detail, 300)
	}
	return ""
}
