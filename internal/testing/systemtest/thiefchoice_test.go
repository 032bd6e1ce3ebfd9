//go:build system

package systemtest_test

import (
	"bytes"
	"crypto/tls"
	"fmt"
	"io"
	"net/http"
	"net/http/cookiejar"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"os/exec"
	"path"
	"regexp"
	"strings"
	"sync"
	"syscall"
	"testing"

	"dominion/internal/testing/fleettest/program"
	"dominion/internal/trust/roster"
	rt "dominion/internal/trust/roster/rostertest"
)

// editAnswers returns the flags that lead a person to a server with the overlord's key. That server passes each answer
// of the real overlord through edit, one at a time. rpc is the last part of the request's path.
func (s *site) editAnswers(u *user, edit func(rpc string, resp *http.Response)) string {
	conn := u.dial()
	key, cert, _ := conn.Signer()
	var editing sync.Mutex
	front := httptest.NewUnstartedServer(&httputil.ReverseProxy{
		Rewrite: func(r *httputil.ProxyRequest) { r.Out.URL.Scheme, r.Out.URL.Host = "https", s.address },
		Transport: &http.Transport{TLSClientConfig: &tls.Config{
			InsecureSkipVerify: true, Certificates: []tls.Certificate{{Certificate: [][]byte{cert}, PrivateKey: key}},
		}},
		ModifyResponse: func(resp *http.Response) error {
			editing.Lock()
			defer editing.Unlock()
			edit(path.Base(resp.Request.URL.Path), resp)
			return nil
		},
	})
	chain := [][]byte{s.certs("tls.crt")[0].Raw, s.certs("ca/root.crt")[0].Raw}
	front.TLS = &tls.Config{Certificates: []tls.Certificate{{Certificate: chain, PrivateKey: s.key("tls.key")}}}
	front.StartTLS()
	s.t.Cleanup(front.Close)
	return " --context " + conn.ContextName() + " --overlord " + front.Listener.Addr().String()
}

// repeatAnswer is editAnswers for an overlord that keeps giving its first answer to one RPC.
func (s *site) repeatAnswer(u *user, repeated string) string {
	var header http.Header
	var body []byte
	return s.editAnswers(u, func(rpc string, resp *http.Response) {
		if rpc != repeated {
			return
		}
		if header == nil {
			header = resp.Header.Clone()
			body, _ = io.ReadAll(resp.Body)
		}
		resp.Body.Close()
		resp.Header, resp.Body = header.Clone(), io.NopCloser(bytes.NewReader(body))
	})
}

// hideRosterUntil is editAnswers for an overlord that denies its roster before the first answer to one RPC. The
// person's computer forgets the roster, as if it were new.
func (s *site) hideRosterUntil(u *user, first string) string {
	isHidden := true
	flags := s.editAnswers(u, func(rpc string, resp *http.Response) {
		if isHidden = isHidden && rpc != first; isHidden {
			resp.Header.Del(roster.Header)
		}
	})
	noError(s.t, os.RemoveAll(u.home+"/.config/dominion/known_rosters"))
	return flags
}

func (u *user) try(line string, more ...string) *command {
	return u.run(append(strings.Fields(line), more...)...)
}

func TestFleetOverlordChoosesNothingInARerun(t *testing.T) {
	t.Parallel()
	s := newRosterSite(t, openLine)
	const words = "a; echo SHELL"
	plain := s.alice.try("run db1 -o json -- false").exits(3).readKey("job")
	withShell := s.alice.try("run db1 -o json --shell -- false").exits(3).readKey("job")
	s.alice.do("job rerun "+plain+" -- echo", words).prints(words).tells("signing with")
	s.alice.try("job rerun "+withShell+" -- echo", words).exits(2).tells("job rerun " + withShell + " --shell -- COMMAND")
	s.alice.do("job show " + withShell).prints(" --shell -- COMMAND")
	s.alice.do("job rerun "+withShell+" --shell --", "echo "+words).prints("SHELL").lacks(words)
	withShell = s.alice.try("run db1 -o json --shell -- false").exits(3).readKey("job")
	s.alice.try("job rerun "+withShell+s.hideRosterUntil(s.alice, "Resolve")+" --", "echo "+words).
		exits(1).tells("nothing was signed")

	file := s.write("steps.yaml", "- call: test.ping\n- run: test -e "+s.dir+"/fixed\n")
	rerun := fmt.Sprintf("job rerun %s --steps %s --from-failed",
		s.alice.try("steps -o json "+file+" db1").exits(3).readKey("job"), file)
	s.write("fixed", "")
	s.alice.try(rerun).exits(2).tells("step 1, test.ping: ok", "add --yes")
	s.alice.onTerminal(strings.Fields(rerun)...).shows("[y/N]").types("y\n").exits(0)
	s.alice.do(rerun + " --yes")

	s.root.do("label set db1 role=db")
	s.alice.try("upgrade * --dry-run --where", `labels.role == "db"`).tells("signing for db1\n")
}

func TestFleetOverlordCannotHaveOldWorkSignedAgain(t *testing.T) {
	t.Parallel()
	s := newRosterSite(t, openLine)
	const renew = "schedule sign job --until 2y"
	s.alice.do("schedule set job db1 --every 300d --comment truth -- echo old-step")
	s.alice.do(renew + s.lieTo(s.alice, "truth", "false")).tells("comment was omitted")
	replay := s.repeatAnswer(s.alice, "ListSchedules")
	s.alice.do(renew + replay) // A script renews the version that this computer has signed last.

	s.alice.do("schedule set job db1 --every 300d -- echo new-step")
	s.alice.try(renew + replay).exits(2).tells("not the latest version of job signed on this computer")
	s.alice.try(renew + replay + " --yes").exits(1).tells("replaced or stopped")
	s.alice.onTerminal(strings.Fields(renew + replay)...).shows("db1").shows("instead of").shows("old-step").
		shows("OUTDATED").shows("[y/N]").types("n\n").exits(1)
	s.alice.do("schedule show job").prints("new-step")

	forget := func() { noError(t, os.RemoveAll(s.alice.home+"/.config/dominion/signed_versions")) }
	forget()
	s.alice.try(renew).exits(2).tells("on a terminal")
	s.alice.onTerminal(strings.Fields(renew)...).shows("new-step").shows("[y/N]").types("y\n").exits(0)
	forget()
	s.alice.do(renew + " --yes")
	replay = s.repeatAnswer(s.alice, "ListSchedules")
	s.alice.onTerminal(strings.Fields(renew + replay)...).shows("the latest one").shows("[y/N]").types("n\n").exits(1)
	s.alice.do("schedule stop job")
	s.alice.try(renew + replay + " --yes").exits(1).tells("replaced or stopped")

	s.root.ends(1, "schedule set thief db1 --every 300d -- true").tells("not run anywhere")
	s.alice.try("schedule sign thief" + s.hideRosterUntil(s.alice, "Modules")).exits(1).tells("nothing was signed")

	s.root.ends(1, "rule set * thief --when true").tells("apply nowhere")
	s.alice.try("rule sign *").exits(2).tells(`"thief": when "true"`, "nobody in the roster", "sign --yes '*'")
	s.alice.onTerminal("rule", "sign", "*").shows("thief").shows("[y/N]").types("y\n").exits(0)
	s.bob.do("rule set * second --when false").tells(`by alice`, `"thief"`)
	replay = s.repeatAnswer(s.bob, "Rules")
	s.bob.do("rule remove * thief" + replay)
	s.bob.try("rule set * third --when false" + replay).exits(1).tells("has signed a later version")
	s.bob.do("rule sign *")
}

func TestFleetInstallLineHasAHiddenRoster(t *testing.T) {
	t.Parallel()
	s := newRosterSite(t, openLine)
	s.setPolicy(`
- {operators: alice, methods: '*', read: '*', targets: '*'}
- {operators: prov, methods: token.create, targets: '*'}`)
	prov := s.login("prov")
	prov.try("roster status").exits(1).tells("only the people listed in it")
	prov.do("token create --install").prints("--roster " + s.version.Digest)
	prov.do("token create --name web* --cloud-init").prints("--roster " + s.version.Digest)

	released := s.editAnswers(prov, func(_ string, resp *http.Response) { resp.Header.Del("Dominion-Install-Roster") })
	prov.try("token create --install" + released).exits(1).silent().tells("would be unprotected")
}

func TestFleetSSHChecksHostsThatOnlyTheOverlordNames(t *testing.T) {
	t.Parallel()
	s := newRosterSite(t, openLine)
	for _, name := range []string{"localhost", "git.example.org", "db2.dc1.example.org"} {
		s.minion(name)
	}
	s.await(5)
	config := s.write("ssh_config", s.alice.do("ssh-config *,*.dc1.example.org").
		tells("the local computer: localhost", "not accepted automatically for git.example.org").out.String())
	for host, want := range map[string][2]bool{
		"web1": {true, true}, "db2.dc1.example.org": {true, true}, "git.example.org": {true, false}, "localhost": {},
	} {
		settings, err := exec.Command("ssh", "-G", "-F", config, host).Output() // It connects to nothing.
		noError(t, err)
		got := [2]bool{bytes.Contains(settings, []byte("proxycommand")), bytes.Contains(settings, []byte("accept-new"))}
		if got != want {
			t.Errorf("ssh %s: uses Dominion and accepts a new host key: %v; want %v", host, got, want)
		}
	}
}

func TestFleetKnownKeysOutlastAMove(t *testing.T) {
	t.Parallel()
	s := newRosterSite(t, openLine)
	s.alice.do("run -t db1 -- true")
	s.alice.do("run -t web1 -- true")
	s.bob.do("roster status")
	s.agents["web1"].stop()
	s.agents["db1"].stop()
	s.overlord.stop()

	next := newSite(t, s.binary)
	next.address = s.address
	next.up()
	for name, u := range map[string]*user{"alice": s.alice, "bob": s.bob} {
		token := next.write(name, next.root.do("operator add "+name).word())
		u.do("login --context new --overlord " + next.address + " --pin " + next.pin + " --token-file " + token + " " + name)
	}
	s.bob.do("roster sign --yes " + s.alice.do("roster move -o json").readKey("digest"))
	s.startConfigured("db1")
	next.minion("web1") // A stranger asks under that name.
	s.alice.sees("cert pending", "db1")
	s.alice.sees("cert pending", "web1").
		prints("  the key that this computer knows for db1", "WARNING: NOT the key that this computer knows for web1")
	s.bob.do("cert pending").lacks("this computer")

	s.alice.do("cert reject db1")
	s.alice.do("cert sign db1").tells("was REJECTED has the key that this computer knows")
	s.alice.onTerminal("cert", "sign", "web*").shows("WARNING").shows("[y/N]").types("n\n").exits(1)
	s.alice.do("cert sign web1").tells("WARNING", "impersonating")
	next.await(2)
	if told := s.alice.do("run -t db1 -- true").err.String(); strings.Contains(told, "first connection") {
		t.Errorf("the key of db1 was forgotten: %s", told)
	}
	s.alice.try("run -t web1 -- true").tells("impersonating the machine")
}

// submitForms is visit without a browser, which would cost seconds. It cannot confirm a device code.
func (c *company) submitForms(login *command, account string) *command {
	login.awaitTells("\n" + c.issuer)
	jar, _ := cookiejar.New(nil)
	browser := &http.Client{Jar: jar, Timeout: hang}
	page, err := browser.Get(regexp.MustCompile(`(?m)^http://\S+`).FindString(login.err.String()))
	for _, prompt := range []string{"login", "consent"} {
		noError(c.t, err)
		page.Body.Close()
		form := url.Values{"prompt": {prompt}, "login": {account}, "password": {"any"}}
		page, err = browser.PostForm(page.Request.URL.String(), form)
	}
	noError(c.t, err)
	page.Body.Close()
	return login
}

func TestFleetSignOnRefusesAnotherProvider(t *testing.T) {
	t.Parallel()
	c := newCompany(t)
	ann := c.user("ann")
	c.submitForms(c.signOn(ann), "ann+web").exits(0).
		tells("will remember the provider", c.issuer, `application  "dominion"`)
	released := *ann
	released.binary = program.LastRelease(t)
	released.do("login --list").prints("sso.ann")
	released.do("call m01 test.ping")

	change := func(expression string) {
		c.shell("sed -i '" + expression + "' overlord.yaml")
		c.root.do("reload")
	}
	change("s/client_id: dominion/client_id: kubernetes/")
	c.provider.signal(syscall.SIGSTOP) // A request to it would end in another error.
	const changed = `"kubernetes"; CHANGED, it was "dominion"`
	ann.try("login --sso --device").exits(1).tells(changed, "nothing was sent to the provider")
	ann.do("logout")
	c.signOn(ann, "--context", "other").exits(1).tells(changed)
	c.signOn(ann, "--accept-provider", "0123").exits(1).tells("nothing was sent to it")
	c.provider.signal(syscall.SIGCONT)

	// A CI job asks no provider. With a roster it needs a key there.
	runner := c.user("runner")
	job := claims{"aud": "fleet", "project_id": 9007199254740993, "ref": "tags/1"}
	c.signOn(ann, "--token-file", c.signToken("job", job)).exits(0)
	c.signOn(runner, "--token-file", c.signToken("job", job)).exits(0)
	const line = "{operators: sso.ci.deploy, methods: test.ping, targets: m02}"
	c.write("m02.yaml", "roster: "+c.publish(rt.First(c.pin, line, "sso.ci.deploy")).Digest)
	c.startConfigured("m02")
	c.awaitProtection(map[string]string{"protected": "m02", "unprotected": "m01"})
	runner.try("call m02 test.ping").exits(1).tells("requires your ssh key")
	runner.env = append(runner.env, "DOMINION_SSH_KEY="+rt.WriteKey(c.dir, "sso.ci.deploy"))
	runner.do("call m02 test.ping")

	change("s/client_id: kubernetes/client_id: dominion\\n  scopes: [profile, groups]/")
	refusal := c.signOn(ann).exits(1).tells(`"groups" "profile"; CHANGED`).err.String()
	accept := strings.Fields(regexp.MustCompile(`--accept-provider \w+`).FindString(refusal))
	c.submitForms(c.signOn(ann, accept...), "ann+web").exits(0)
	ann.start("login", "--sso", "--device").awaitTells("confirm the code")
}
