package routes

import (
	"encoding/json"
	"strings"
	"testing"
	"time"
	"unicode"

	"google.golang.org/protobuf/proto"

	"dominion/call"
)

func FuzzPongs(f *testing.F) {
	f.Add([]byte(`{"pongs": [{"took_us": 18446744073709551615}]}`))
	f.Add([]byte(`{"pongs": [{"code": 4000000000, "detail": "\u001b[2J\n"}]}`))
	f.Add([]byte(`{"pongs": []}`))
	f.Add([]byte(`{"pongs": [{"probe": {"outcome": "pinged", "why": "\u001b[2J"}}], "uptime_ms": 1}`))
	f.Fuzz(func(t *testing.T, b []byte) {
		r, err := decodePongs(b, 1)
		if err != nil {
			if call.CodeOf(err) != call.Invalid {
				t.Fatalf("error %v is not invalid", err)
			}
			return
		}
		if why := readPong(r.Pongs[0]).Why; len(why) > 2*maxWhy || strings.ContainsFunc(why, unicode.IsControl) {
			t.Fatalf("%q became a report with %q", b, why)
		}

		p := pongOf("web1", "dc1", r.Pongs[0])
		_, err = proto.Marshal(p)
		if status := call.Status(p.Status); err != nil || status != call.Answered && status != call.Unreachable ||
			len(p.Detail) > 2*maxWhy || strings.ContainsFunc(p.Detail, unicode.IsControl) ||
			p.TookUs > uint64(call.MaxLife/time.Microsecond) {
			t.Fatalf("%q became %v, %v", b, p, err)
		}
	})
}

func FuzzMachineDetails(f *testing.F) {
	f.Add([]byte(`{"machines": [{"detail": {"since_ms": 253402300800000, "version": "\u009b", "facts": 1}}]}`))
	f.Add([]byte(`{"machines": [{"name": "a", "detail": {"facts": {"os": "debian"}}}, {}]}`))
	f.Fuzz(func(t *testing.T, b []byte) {
		page, err := decodePage(b, "dc1")
		for i := 0; err == nil && i < len(page.Machines); i++ {
			m := minionOf(&page.Machines[i])
			_, err := json.Marshal([]any{time.UnixMilli(m.SinceMs).UTC(), json.RawMessage(m.Facts)})
			if err != nil || strings.ContainsFunc(m.Problem+m.AgentVersion+m.Address+m.DialAddress, unicode.IsControl) {
				t.Fatalf("%q became %v, %v", b, m, err)
			}
		}
	})
}
