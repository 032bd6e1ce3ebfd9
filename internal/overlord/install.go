package overlord

import (
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"time"

	"dominion/api/apipb"
	"dominion/call"
	"dominion/internal/install"
	"dominion/internal/lazyregexp"
)

const anotherLine = "; get a new line on the overlord with: dominion token create --install"

var programPath = lazyregexp.New(`^` + install.Path + `/` + install.ProgramPrefix + `([a-z0-9_]{1,16})$`)

// installPB returns what the install line needs beside a token.
func (o *Overlord) installPB() *apipb.Install {
	return &apipb.Install{Hosts: o.addresses.all(o.addresses.own()), KeyPin: install.KeyPin(o.keys.server.Load().Leaf)}
}

// bearer returns the token of a request; empty: it has none.
func bearer(r *http.Request) string {
	if token, ok := strings.CutPrefix(r.Header.Get("Authorization"), "Bearer "); ok {
		return token
	}
	return ""
}

// installer returns the script and the programs to those who have a join token.
func (o *Overlord) installer(d *connLimit) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		why, err := o.registrar.CheckToken(r.Context(), bearer(r), ipOf(r.RemoteAddr))
		if why != "" {
			why = "the token is refused: " + why + anotherLine
		}
		switch {
		case call.CodeOf(err) == call.Denied:
			if more, ok := o.refusals.Take(); ok {
				o.log.Info("installation refused", "from", r.RemoteAddr, "error", err, "not_told_before", more)
			}
			http.Error(w, errorText(err)+anotherLine, http.StatusForbidden)
		case err != nil:
			http.Error(w, "the overlord's store does not answer", http.StatusServiceUnavailable)
		case r.URL.Path == install.Path && why != "":
			writeScript(w, install.Refusal(why))
		case r.URL.Path == install.Path:
			o.giveScript(w, r, o.keys)
		case why != "":
			http.Error(w, why, http.StatusForbidden)
		default:
			if c, ok := r.Context().Value(netConnKey{}).(net.Conn); ok {
				d.isNode(c) // the download takes a while, and strangers must not push it aside
			}
			giveProgram(w, r)
		}
	}
}

// giveScript answers with the script. It holds no secret but the caller's own token, so a host that
// stands by gives it, too, although it cannot check the token.
func (o *Overlord) giveScript(w http.ResponseWriter, r *http.Request, k *keys) {
	reached, err := install.ParseAddress(r.Host, "443") // behind NAT only the machine knows it
	var invitation install.Invitation
	if err == nil {
		invitation, err = install.NewInvitation(bearer(r), install.KeyPin(k.server.Load().Leaf), o.addresses.all(reached))
	}
	if err != nil {
		http.Error(w, err.Error()+anotherLine, http.StatusForbidden)
		return
	}
	writeScript(w, invitation.Script(k.pin()))
}

func writeScript(w http.ResponseWriter, script string) {
	w.Header().Set("Content-Type", "text/plain; charset=utf-8")
	w.Header().Set("Cache-Control", "no-store")
	_, _ = io.WriteString(w, script) //nolint:gosec // plain text; a machine that has left asks again
}

// giveProgram answers with the running program, or with one for another architecture from the same package.
func giveProgram(w http.ResponseWriter, r *http.Request) {
	match := programPath().FindStringSubmatch(r.URL.Path)
	if match == nil {
		http.NotFound(w, r)
		return
	}
	arch, path := match[1], "/proc/self/exe" // still readable after an upgrade has replaced the file
	if arch != runtime.GOARCH {
		self, _ := os.Executable()
		path = filepath.Join("/", filepath.Dir(self), "../lib/dominion", install.ProgramPrefix+arch)
	}
	f, err := os.Open(path)
	if err != nil {
		http.Error(w, fmt.Sprintf("the overlord has no program for %s; put one on its host at %s", arch, path), http.StatusNotFound)
		return
	}
	defer f.Close()
	http.ServeContent(w, r, "", time.Time{}, f)
}
