//go:build system

package console

import (
	"context"
	"errors"
	"os"
	"strings"

	"dominion/client"
	"dominion/internal/overlord/overlordtest"
	rt "dominion/internal/trust/roster/rostertest"
)

func playApproval(s orderScene) {
	t, b, f, file := s.t, s.tab, s.fleet, s.dir+"/written"
	rt.Must(f.Conn.ProposeRoster(t.Context(), nil,
		rt.First(f.Pin, "{teams: ops, methods: '*', targets: '*', approvals: 1}")))
	logIn := func(name string) *client.Conn {
		conn := rt.Must(client.Dial(t.Context(), overlordtest.LogIn(t, f, name, f.Address)))
		t.Cleanup(func() { conn.Close() })
		return rt.Must(conn, conn.RememberKey(rt.WriteKey(t.TempDir(), name)))
	}
	const form = "target=m1&seen=m1&do=send&comment=ticket+123&method=file.write&arg.content=<b>one</b>%0Atwo&arg.path="
	page, _ := startConsole(t, Options{Conn: logIn("alice")}).post("/order", form+file)
	bob := logIn("bob")
	refuse := func(_ context.Context, q Question) error { return errors.New(q.Command) }
	for want, opt := range map[string]Options{
		file:          {Conn: bob, Confirm: refuse},
		"--read-only": {Conn: bob, ReadOnly: true},
	} {
		if _, body := startConsole(t, opt).post(page+"/approve", ""); !strings.Contains(body, want) {
			t.Errorf("approving gives %s; want %q", body, want)
		}
	}
	b.enter(startConsole(t, Options{Conn: bob}).NewLink())
	b.open("/requests")
	b.await("main", "waiting", "file.write on m1")
	b.checkLooks("requests")
	b.open(page)
	b.await("main", "<b>one</b>", "ticket 123", file)
	b.checkLooks("request")
	b.press("#answer .primary")
	b.press("#ask .danger")
	b.await("main", "View the job")
	f.Until("the order has run", func() bool { text, _ := os.ReadFile(file); return string(text) == "<b>one</b>\ntwo" })
}
