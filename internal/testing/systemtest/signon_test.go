//go:build system

package systemtest_test

import (
	"bytes"
	"context"
	"crypto/rand"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/chromedp/chromedp"

	"dominion/api/apipb"
	"dominion/client"
	"dominion/internal/testing/fleettest/freeport"
	"dominion/internal/testing/fleettest/program"
	"dominion/internal/trust/pki"
)

const signOnPolicy = `
- {teams: web, methods: "test.*,command.*", read: facts, targets: "*"}
- {teams: db, login: 3d}
- {operators: "*-admin", methods: "*", targets: "*"}
`

// company is a site with a real provider.
type company struct {
	*site
	issuer   string
	provider *daemon
}

func newCompany(t *testing.T) *company {
	c := &company{site: newSite(t, program.Today(t)), issuer: "http://" + freeport.Address(t, "tcp")}
	c.startProvider()
	c.up("--autosign", "m*", "--config", c.write("overlord.yaml", fmt.Sprintf(`
policy: %s
sso:
  issuer: %s
  client_id: dominion
  groups: [web, "db=/Database Admins"]
  runners:
    - {name: deploy, issuer: "%[2]s", audience: fleet, claims: [project_id=9007199254740993, ref=tags/*], teams: [web]}
`, c.write("policy.yaml", signOnPolicy), c.issuer)))
	c.minion("m01")
	c.await(1)
	return c
}

func (c *company) startProvider(options ...string) {
	modules, err := exec.Command("../../../tools/setup-web.sh").Output()
	if noError(c.t, err); len(modules) == 0 {
		c.t.Skip("npm is missing")
	}
	script, _ := filepath.Abs("testdata/provider.mjs")
	_, port, _ := net.SplitHostPort(strings.TrimPrefix(c.issuer, "http://"))
	argv := append([]string{"node", script, strings.TrimSpace(string(modules)), port}, options...)
	c.provider = c.process("provider"+rand.Text(), argv...)
	c.provider.awaitSaid("listening")
}

type claims = map[string]any

// signToken returns a file with a token of a person in the group web, unless changes say otherwise.
func (c *company) signToken(name string, changes claims) string {
	all := claims{
		"iss": c.issuer, "aud": "dominion", "sub": "id-" + name, "preferred_username": name, "groups": []string{"web"},
		"iat": time.Now().Unix(), "exp": time.Now().Add(time.Hour).Unix(), "jti": rand.Text(),
	}
	maps.Copy(all, changes)
	body, _ := json.Marshal(all)
	resp, err := http.Post(c.issuer+"/sign", "application/json", bytes.NewReader(body))
	noError(c.t, err)
	defer resp.Body.Close()
	token, _ := io.ReadAll(resp.Body)
	return c.write(rand.Text(), string(token))
}

func (c *company) signOn(u *user, flags ...string) *command {
	return u.start(append([]string{"login", "--sso", "--overlord", c.address, "--pin", c.pin}, flags...)...)
}

// visit opens the link of a login in a fresh Chromium, and goes through the provider's pages.
func (c *company) visit(login *command, account string) *command {
	login.awaitTells("\n" + c.issuer)
	link := regexp.MustCompile(`(?m)^http://\S+`).FindString(login.err.String())
	ctx, stop := context.WithTimeout(c.t.Context(), hang)
	defer stop()
	ctx, stop = chromedp.NewExecAllocator(ctx, append(chromedp.DefaultExecAllocatorOptions[:], chromedp.NoSandbox,
		chromedp.Flag("no-proxy-server", true),
		chromedp.Flag("host-resolver-rules", "MAP * ~NOTFOUND, EXCLUDE 127.0.0.1"))...)
	defer stop()
	ctx, stop = chromedp.NewContext(ctx)
	defer stop()
	noError(c.t, chromedp.Do(ctx, chromedp.Navigate(link)))
	// Each page has one form: the code, the password or the consent.
	submit := fmt.Sprintf(`if (document.readyState == "complete" && !window.sent) {
		window.sent = true;
		document.querySelectorAll("[name=login], [name=password]").forEach(field => field.value = %q);
		document.querySelector("button[type=submit]")?.click();
	}`, account)
	for {
		select {
		case <-login.done:
			return login
		case <-time.After(100 * time.Millisecond):
			chromedp.Run(ctx, chromedp.Evaluate[any](submit)) // It fails between two pages.
		}
	}
}

func TestFleetSignOnInBrowserAndByDeviceCode(t *testing.T) {
	t.Parallel()
	c := newCompany(t)
	ann, bob := c.user("ann"), c.user("bob")
	c.visit(c.signOn(ann), "Ann+web+canteen").exits(0).tells("operator sso.ann (teams: web)")
	ann.do("whoami").prints("sso.ann", "single sign-on", "line 2")
	ann.do("call m01 test.ping")

	c.provider.signal(syscall.SIGSTOP)
	stuck := c.signOn(bob, "--token-file", c.write("forged", "eyJhbGciOiJSUzI1NiJ9."+
		encodeSegment(`{"iss":"`+c.issuer+`"}`)+".AAAA"))
	ann.do("call m01 test.ping")
	c.root.do("status")
	c.provider.kill()
	stuck.exits(1).tells("not accepted")

	c.startProvider() // It has another key now.
	c.visit(c.signOn(bob, "--device"), "bob+web").exits(0).tells("confirm the code", "operator sso.bob")
	bob.do("call m01 test.ping")
	ann.do("call m01 test.ping")
	c.visit(ann.start("login", "--sso"), "eve+canteen").exits(1).tells("not in any group", "canteen")
	ann.do("login --list").prints("sso.ann", "yes")
	ann.do("logout")
	ann.do("login --list -o json").prints("[]")

	c.provider.kill()
	c.root.do("reload")
	c.root.sees("status", "cannot be queried")
	bob.do("call m01 test.ping")
}

func encodeSegment(text string) string { return base64.RawURLEncoding.EncodeToString([]byte(text)) }

func TestFleetSignOnRefusesWrongTokens(t *testing.T) {
	t.Parallel()
	c := newCompany(t)
	u, used := c.user("ann"), c.signToken("ann", nil)
	c.signOn(u, "--token-file", used).exits(0)
	c.overlord.kill()
	c.up()
	c.signOn(u, "--token-file", used).exits(1).tells("used before")
	for _, test := range []struct {
		changes claims
		want    string
	}{
		{claims{"aud": "wiki"}, "different audience"},
		{claims{"aud": []string{"wiki", "dominion"}, "azp": "wiki"}, "different audience"},
		{claims{"exp": time.Now().Unix() - 1}, "expired"},
		{claims{"iss": "https://login.invalid"}, "not in overlord.yaml"},
		{claims{"groups": []string{"db", "Web", "Admins", "/Database"}}, "not in any group"},
		{claims{"groups": nil}, "not in any group"},
		{claims{"nonce": "other"}, "issued for a different key"},
		{claims{"preferred_username": "ANN"}, "another account"},
		{claims{"preferred_username": "only.test.ping"}, "is not a valid operator name"},
		{claims{"preferred_username": "ci@deploy"}, "is not a valid operator name"},
		{claims{"preferred_username": nil}, "is missing the claim"},
		{claims{"aud": "fleet", "project_id": 9007199254740992, "ref": "tags/1"}, "project_id="},
		{claims{"aud": "fleet", "project_id": 9007199254740993, "ref": "heads/tags/1"}, "ref="},
	} {
		c.signOn(u, "--token-file", c.signToken("eve", test.changes)).exits(1).tells(test.want)
	}
	c.root.do("audit list --action denied").prints("not in any group")
	job := claims{"aud": "fleet", "project_id": 9007199254740993, "ref": "tags/1"}
	c.signOn(u, "--token-file", c.signToken("job", job)).exits(0).tells("sso.ci.deploy (teams: web)")

	c.signOn(u, "--token-file", c.signToken("jo_ex#EXT#@Иван.org", nil)).exits(0).tells("sso.jo-ex-ext.")
	lab := newCompany(t)
	lab.signOn(u, "--token-file", lab.signToken("ann", nil)).exits(0)
	u.do("whoami --context sso.ann").prints(c.address)

	c.signOn(u, "--token-file", c.signToken("my-admin", nil)).exits(0)
	u.run("call", "m01", "facts.all").exits(1).tells("may not call facts.all")
	low := c.sub(c.site, "low")
	low.minion("low-1")
	low.await(1)
	u.try("call low-1 facts.all --context sso.ann --overlord " + low.address).tells("low-1").lacks("hostname")
	low.root.do("policy show").tells("must pass the policy of overlord")
}

func TestFleetSignOnLastsAsThePolicySays(t *testing.T) {
	t.Parallel()
	c := newCompany(t)
	old := *c.site
	old.binary = program.LastRelease(t)
	old.minion("m02")
	c.await(2)
	u := c.user("ann")
	c.signOn(u, "--token-file", c.signToken("ann", nil), "--for", "2d").exits(1).tells("may log in for at most 12h")
	c.signOn(u, "--token-file", c.signToken("ann", nil)).exits(0)
	u.do("run * --batch 2 -- true").tells("when your login expires")
	u.run("run", "m01", "--wait-for", "24h", "--", "true").exits(2).tells("dominion login --sso --for")

	conn, err := client.Dial(t.Context(), client.Endpoint{Contexts: u.home + "/.config/dominion", Context: "sso.ann"})
	noError(t, err)
	defer conn.Close()
	key, _ := pki.NewKey()
	csr, _ := pki.NewRequest(pki.Identity{Role: pki.Operator, Name: "sso.ann"}, key)
	_, err = conn.Admin.RenewOperator(t.Context(), &apipb.RenewOperatorRequest{Csr: csr})
	if !strings.Contains(fmt.Sprint(err), "cannot be renewed") {
		t.Errorf("a renewal gives %v", err)
	}

	both := claims{"groups": []string{"web", "/Database Admins"}}
	u.do("login --sso --for 2d --token-file", c.signToken("ann", both)).tells("teams: db, web")
	u.do("run m01 --wait-for 24h -- true")
	low, ran := c.sub(c.site, "low"), c.ledger("ran")
	low.minion("low-1")
	low.await(1)
	c.root.do("map build")
	u.do("login --sso --for 6s --token-file", c.signToken("ann", nil))
	job := u.do("run low-1 --delegate --async --timeout 1h --shell --", ran.held()).word()
	// The overlord says so. If the connection closes first, the command does, in other words.
	u.run("events", "--follow").exits(1).tells("expired", "dominion login --sso")
	c.overlord.kill()
	c.up()
	ran.release()
	c.root.do("job watch", job) // The sub-overlord still reports on the order of a login that has ended.
}

func TestFleetRevokedNameStaysOutOfSignOn(t *testing.T) {
	t.Parallel()
	c := newCompany(t)
	u := c.user("ann")
	login := func(changes claims) *command { return c.signOn(u, "--token-file", c.signToken("ann", changes)) }
	c.copyByHand() // This store has never heard of her.
	login(nil).exits(0)
	c.root.do("operator remove sso.ann").prints("single sign-on")
	u.run("status").exits(1).tells("revoked")
	login(nil).exits(1).tells("was revoked")
	login(claims{"preferred_username": "anna"}).exits(1).tells("sso.ann was revoked")

	c.root.do("call m01 test.ping")
	c.overlord.kill()
	c.shell(putBackByHand)
	c.up()
	c.root.do("recover --confirm --force")
	login(claims{"preferred_username": "anna"}).exits(1).tells("operator admit sso.ann\n")

	c.root.do("operator admit sso.ann")
	login(claims{"preferred_username": "anna"}).exits(0).tells("operator sso.ann ")
	login(claims{"sub": "new"}).exits(1).tells("--unbind")
	c.root.do("operator admit --unbind sso.ann")
	login(claims{"sub": "new"}).exits(0)
	login(nil).exits(1).tells("another account")
	c.root.do("audit verify")
}
