package standbyhosts

import (
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"runtime"
	"time"

	"dominion/api/apipb"
	"dominion/call"
	"dominion/internal/deploy/install"
	"dominion/internal/overlord/shared/keyring"
	"dominion/internal/overlord/shared/serving"
	"dominion/internal/text/lazyregexp"
)

const anotherLine = "; get a new install command on the overlord with: dominion token create --install"

// ProgramPath matches the URL path of a program download and captures the architecture.
var ProgramPath = lazyregexp.New(`^` + install.Path + `/` + install.ProgramPrefix + `([a-z0-9_]{1,16})$`)

// InstallPB returns the hosts and the key pin for the install line.
func (hs *Host) InstallPB() *apipb.Install {
	return &apipb.Install{Hosts: hs.listForInstall(hs.Addresses.own()), KeyPin: install.KeyPin(hs.Keys.Server.Load().Leaf)}
}

// Installer returns a handler that serves the install script and the programs to holders of a join token.
func (hs *Host) Installer(d *serving.ConnLimit) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		why, err := hs.Registrar.CheckToken(r.Context(), serving.Bearer(r), serving.IPOf(r.RemoteAddr))
		if why != "" {
			why = "the token was refused: " + why + anotherLine
		}
		switch {
		case call.CodeOf(err) == call.Denied:
			if more, ok := hs.access.LogLimit.Take(); ok {
				hs.Log.Info("installation refused", "from", r.RemoteAddr, "error", err, "not_told_before", more)
			}
			http.Error(w, call.DetailOf(err)+anotherLine, http.StatusForbidden)
		case err != nil:
			http.Error(w, "the overlord's store is not responding", http.StatusServiceUnavailable)
		case r.URL.Path == install.Path && why != "":
			writeScript(w, install.Refusal(why))
		case r.URL.Path == install.Path:
			hs.serveScript(w, r, hs.Keys)
		case why != "":
			http.Error(w, why, http.StatusForbidden)
		default:
			if c, ok := r.Context().Value(serving.NetConnKey{}).(net.Conn); ok {
				d.MarkNode(c) // the download takes a while, and strangers must not evict it
			}
			serveProgram(w, r)
		}
	}
}

// serveScript sends the install script. Its only secret is the caller's own token, so a standby serves it
// too, although it cannot check the token.
func (hs *Host) serveScript(w http.ResponseWriter, r *http.Request, k *keyring.Keys) {
	reached, err := install.ParseAddress(r.Host, "443") // behind NAT only the machine knows this address
	var invitation install.Invitation
	if err == nil {
		invitation, err = install.NewInvitation(serving.Bearer(r), install.KeyPin(k.Server.Load().Leaf), hs.listForInstall(reached))
	}
	if err != nil {
		http.Error(w, err.Error()+anotherLine, http.StatusForbidden)
		return
	}
	writeScript(w, invitation.Script(k.Pin()))
}

func writeScript(w http.ResponseWriter, script string) {
	w.Header().Set("Content-Type", "text/plain; charset=utf-8")
	w.Header().Set("Cache-Control", "no-store")
	_, _ = io.WriteString(w, script) //nolint:gosec // plain text; a machine that has left asks again
}

// serveProgram answers with the running program, or with one for another architecture from the same package.
func serveProgram(w http.ResponseWriter, r *http.Request) {
	match := ProgramPath().FindStringSubmatch(r.URL.Path)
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
