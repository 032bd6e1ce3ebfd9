//go:build system

package systemtest_test

import (
	"regexp"
	"strings"
	"testing"

	"dominion/internal/testing/fleettest/freeport"
	"dominion/internal/testing/fleettest/program"
)

// newOffice returns a company without machines, whose overlord has these further keys in sso.
func newOffice(t *testing.T, binary, keys string) *company {
	c := &company{site: newSite(t, binary), issuer: "http://" + freeport.Address(t, "tcp")}
	c.write("policy.yaml", signOnPolicy)
	c.up("--config", c.writeSignOn(keys))
	return c
}

func (c *company) writeSignOn(keys string) string {
	return c.write("overlord.yaml", "log_level: debug\npolicy: "+c.dir+"/policy.yaml\n"+
		"sso: {issuer: '"+c.issuer+"', groups: [web], "+keys+"}\n")
}

func (c *company) changeSignOn(keys string) {
	c.writeSignOn(keys)
	c.root.do("reload")
}

func TestFleetSignOnWithAClientSecret(t *testing.T) {
	t.Parallel()
	c := newOffice(t, program.Today(t), "client_id: desktop")
	c.startProvider()
	ann := c.user("ann")
	c.submitForms(c.signOn(ann), "ann+web").exits(1).tells("invalid_client", "client_secret in overlord.yaml")

	c.changeSignOn("client_id: desktop, client_secret: 'for+every/body'")
	c.submitForms(c.signOn(ann), "ann+web").exits(0).tells("operator sso.ann (teams: web)").neverTells("for+every")
	c.signOn(ann, "--device").awaitTells("confirm the code")
}

func TestFleetSignOnWarnsOfAnLDAPNameWithoutATeam(t *testing.T) {
	t.Parallel()
	const advice = "TEAM=CN=ops,OU=g"
	c := newOffice(t, program.Today(t), "client_id: dominion")
	c.shell(`sed -i 's/groups: .web./groups: ["CN=ops,OU=g"]/' overlord.yaml`)
	c.root.do("config check", c.dir+"/overlord.yaml").tells(advice)
	c.root.do("reload").tells(advice)
	c.root.sees("status", advice)
}

func TestFleetSignOnWithClaimsOnlyAtUserInfo(t *testing.T) {
	t.Parallel()
	c := newOffice(t, program.Today(t), "client_id: dominion")
	c.startProvider("thin")
	ann := c.user("ann")
	c.submitForms(c.signOn(ann), "ann+web").exits(1).tells("is missing the claim", "userinfo in overlord.yaml")

	c.changeSignOn("client_id: dominion, userinfo: true")
	refusal := c.signOn(ann).exits(1).tells("the access token; CHANGED", "nothing was sent").err.String()
	accept := strings.Fields(regexp.MustCompile(`--accept-provider \w+`).FindString(refusal))
	c.submitForms(c.signOn(ann, accept...), "ann+web").exits(1).tells("no at_hash", "userinfo_any_client")

	c.changeSignOn("client_id: dominion, userinfo: true, userinfo_any_client: true")
	c.submitForms(c.signOn(ann), "eve+canteen").exits(1).tells("of UserInfo contains: canteen")
	c.submitForms(c.signOn(ann), "ann+web").exits(0).tells("operator sso.ann (teams: web)")
	ann.do("whoami").prints("sso.ann")
	c.wantNoAccessTokenKept(ann, 4)
}

// wantNoAccessTokenKept expected a number of issued tokens, and none of them in the files of the overlord or the user.
func (c *company) wantNoAccessTokenKept(u *user, count int) {
	c.t.Helper()
	issued := regexp.MustCompile(`access token (\S+)`).FindAllStringSubmatch(c.provider.said(), -1)
	if len(issued) != count {
		c.t.Fatalf("the provider has issued %d access tokens; want %d", len(issued), count)
	}
	for _, token := range issued {
		c.shell("status=0; grep -rlF -D skip -e " + token[1] + " " + c.state + " " + c.overlord.log + " " + u.home +
			" || status=$?; test $status = 1")
	}
}

func TestFleetSignOnWorksWithTheReleaseOnEitherSide(t *testing.T) {
	t.Parallel()
	today, release := program.Today(t), program.LastRelease(t)
	c := newOffice(t, release, "client_id: dominion")
	c.startProvider()
	ann := c.user("ann")
	ann.binary = today
	c.submitForms(c.signOn(ann), "ann+web").exits(0)

	c.overlord.kill()
	c.binary = today
	c.up()
	link := c.submitForms(c.signOn(ann), "ann+web").exits(0).err.String()
	if !regexp.MustCompile(`nonce=[\w-]+\.\w+&`).MatchString(link) {
		t.Errorf("the nonce lacks the overlord's challenge: %s", link)
	}

	ann.binary = release
	c.submitForms(c.signOn(ann), "ann+web").exits(0)

	c.changeSignOn("client_id: dominion, userinfo: true")
	bob := c.user("bob") // Ann would have to accept the changed provider first.
	bob.binary = release
	c.submitForms(c.signOn(bob), "bob+web").exits(0)
}
