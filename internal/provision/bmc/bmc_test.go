package bmc

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"dominion/internal/provision/bmc/bmctest"
	"dominion/internal/testing/fleettest/wait"
)

func controllerOf(t *testing.T, b *bmctest.BMC) Controller {
	t.Helper()
	a, err := ParseAddress(b.URL)
	if err != nil {
		t.Fatal(err)
	}
	return Controller{Address: a, User: bmctest.User, Password: bmctest.Password, Pin: b.Pin, Pause: time.Millisecond, Timeout: wait.Patience}
}

func TestActionsByRedfish(t *testing.T) {
	checkActions(t, bmctest.Redfish(t, nil), "rejected the user")
}

func checkActions(t *testing.T, b *bmctest.BMC, refusal string) {
	c := controllerOf(t, b)
	for _, step := range []struct {
		action  Action
		state   State
		changes string
	}{
		{Status, On, ""},
		{TurnOn, On, ""},
		{Cycle, On, "off on"},
		{TurnOff, Off, "off on off"},
		{TurnOff, Off, "off on off"},
		{Status, Off, "off on off"},
		{Cycle, On, "off on off on"},
	} {
		if state, err := c.Do(t.Context(), step.action); err != nil || state != step.state || b.Changes() != step.changes {
			t.Fatalf("Do(%s) = %q, %v, after the changes %q; want %+v", step.action, state, err, b.Changes(), step)
		}
	}
	c.Password = "wrong-one"
	if _, err := c.Do(t.Context(), TurnOff); err == nil || !strings.Contains(err.Error(), refusal) || strings.HasSuffix(b.Changes(), "off") {
		t.Errorf("with a wrong password: %v, after the changes %q", err, b.Changes())
	}
}

func TestIPMIPasswordIsInNoArgumentOrError(t *testing.T) {
	dir := t.TempDir()
	t.Setenv("PATH", dir)
	c := Controller{Address: Address{Protocol: IPMI, Host: "127.0.0.1", Privilege: "operator"}, User: "u", Password: "hunter2"}
	if _, err := c.Do(t.Context(), Status); err == nil || !strings.Contains(err.Error(), "install the package ipmitool") {
		t.Errorf("without ipmitool: %v", err)
	}
	script := "#!/bin/sh\necho \"$*\" >\"$0.args\"\necho \"bad password $IPMI_PASSWORD\" >&2\nexit 1\n"
	if err := os.WriteFile(filepath.Join(dir, "ipmitool"), []byte(script), 0o700); err != nil {
		t.Fatal(err)
	}
	if _, err := c.Do(t.Context(), Status); err == nil || err.Error() != "ipmitool: bad password ***" {
		t.Errorf("the error is %v", err)
	}
	const want = "-I lanplus -H 127.0.0.1 -p 623 -U u -E -N 2 -R 2 -L OPERATOR chassis power status\n"
	if args, _ := os.ReadFile(filepath.Join(dir, "ipmitool.args")); string(args) != want {
		t.Errorf("the arguments are %q; want %q", args, want)
	}
}

func TestUntrustedRedfishGetsNoRequest(t *testing.T) {
	b := bmctest.Redfish(t, func(http.ResponseWriter, *http.Request) bool { t.Error("the BMC got a request"); return false })
	for _, pin := range []string{"", pinPrefix + strings.Repeat("0", 64)} {
		c := controllerOf(t, b)
		c.Pin = pin
		_, err := c.Do(t.Context(), Status)
		if e, ok := errors.AsType[*UntrustedError](err); !ok || e.Pin != b.Pin || e.Changed != (pin != "") {
			t.Errorf("with the pin %q: %v", pin, err)
		}
	}
}

func TestOddRedfishAnswers(t *testing.T) {
	other := bmctest.Redfish(t, func(http.ResponseWriter, *http.Request) bool { t.Error("another host got a request"); return false })
	elsewhere := strings.Replace(other.URL, Redfish, "https", 1) + systemsPath
	for name, x := range map[string]struct {
		status     int
		body, want string
	}{
		"two systems":  {200, `{"Members": [{"@odata.id": "/redfish/v1/Systems/1"}, {"@odata.id": "/redfish/v1/Systems/2"}]}`, "has 2 systems; find the node's system"},
		"no system":    {200, `{}`, "does not list any systems"},
		"a web page":   {200, `<html>`, "not valid Redfish"},
		"too much":     {200, `{}` + strings.Repeat(" ", maxAnswer), "larger than"},
		"a link away":  {200, fmt.Sprintf(`{"Members": [{"@odata.id": %q}]}`, elsewhere), "points outside"},
		"a redirect":   {307, "", "HTTP status 307"},
		"the password": {500, fmt.Sprintf(`{"error": {"@Message.ExtendedInfo": [{"Message": "no\n%s"}]}}`, bmctest.Password), "status 500: no ***"},
	} {
		b := bmctest.Redfish(t, func(w http.ResponseWriter, _ *http.Request) bool {
			w.Header().Set("Location", elsewhere)
			w.WriteHeader(x.status)
			fmt.Fprint(w, x.body)
			return true
		})
		if _, err := controllerOf(t, b).Do(t.Context(), Cycle); err == nil || !strings.Contains(err.Error(), x.want) {
			t.Errorf("%s: %v; want %q", name, err, x.want)
		}
	}
}

// This BMC wants final slashes, and is busy at every other change.
func TestFussyRedfish(t *testing.T) {
	var posts atomic.Int32
	b := bmctest.Redfish(t, func(w http.ResponseWriter, r *http.Request) bool {
		switch {
		case !strings.HasSuffix(r.URL.Path, "/"):
			http.Redirect(w, r, r.URL.Path+"/", http.StatusPermanentRedirect)
		case r.Method == http.MethodPost && posts.Add(1)%2 == 1:
			w.WriteHeader(http.StatusServiceUnavailable)
		default:
			return false
		}
		return true
	})
	if state, err := controllerOf(t, b).Do(t.Context(), Cycle); err != nil || state != On || b.Changes() != "off on" {
		t.Errorf("Do(cycle) = %q, %v, after the changes %q", state, err, b.Changes())
	}
}

// stuck accepts every change and stays on.
type stuck struct{ ipmitool }

func (stuck) state(context.Context) (State, error) { return On, nil }
func (stuck) turn(context.Context, State) error    { return nil }

func TestPowerThatStaysOnIsAnError(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		_, err := Controller{Pause: time.Second}.reach(ctx, stuck{}, Off, turnTries)
		if err == nil || !strings.Contains(err.Error(), "does not report the power as off") {
			t.Errorf("reach(off) = %v", err)
		}
	})
}

var addresses = map[string]string{ // an empty result: refused
	"ipmi://10.0.0.5": "ipmi://10.0.0.5", " IPMI://N1-BMC:6230/ ": "ipmi://n1-bmc:6230", "ipmi://[fd00::5]": "ipmi://[fd00::5]",
	"ipmi://h?privilege=OPERATOR&cipher=17": "ipmi://h?cipher=17&privilege=operator", "https://h/redfish/v1/": "redfish://h",
	"redfish://h:8443/redfish/v1/Systems/1/": "redfish://h:8443/redfish/v1/Systems/1",

	"https://h/?Cipher=RSA": "redfish://h?cipher=rsa", "redfish://h?cipher=3": "", "ipmi://h?cipher=rsa": "",

	"10.0.0.5": "", "http://h": "", "ipmi://": "", "ipmi://-o": "", "ipmi://h:0": "", "ipmi://h:70000": "", "ipmi://h/x": "", "ipmi://h?cipher=0": "",
	"ipmi://admin:hunter2@h": "", "ipmi://h?password=hunter2": "", "redfish://h/x": "", "redfish://h/redfish/v1/../../x": "", "redfish://h?x": "",
}

func TestParseAddress(t *testing.T) {
	for text, want := range addresses {
		a, err := ParseAddress(text)
		if (err != nil) != (want == "") || err == nil && a.String() != want || err != nil && strings.Contains(err.Error(), "hunter2") {
			t.Errorf("ParseAddress(%q) = %s, %v; want %q", text, a, err, want)
		}
	}
}

func TestParsePin(t *testing.T) {
	want, colons := pinPrefix+strings.Repeat("ab", 32), strings.Repeat("AB:", 31)+"AB"
	for _, text := range []string{want, colons, "sha256 Fingerprint=" + colons, strings.Repeat("AB ", 32)} {
		if got, err := ParsePin(text); err != nil || got != want {
			t.Errorf("ParsePin(%q) = %q, %v", text, got, err)
		}
	}
	if got, err := ParsePin(colons[:59]); err == nil {
		t.Errorf("a SHA-1 fingerprint gives %q", got)
	}
}

func FuzzParseAddress(f *testing.F) {
	for text := range addresses {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		a, err := ParseAddress(text)
		if err != nil {
			if !errors.Is(err, ErrAddress) {
				t.Fatalf("error %v does not wrap ErrAddress", err)
			}
			return
		}
		if again, err := ParseAddress(a.String()); len(a.String()) <= maxAddress && (err != nil || again != a) {
			t.Fatalf("%q gives %+v, which reads back as %+v, %v", text, a, again, err)
		}
	})
}

func FuzzParseResource(f *testing.F) {
	f.Add([]byte(`{"Members": [{"@odata.id": "/redfish/v1/Systems/1"}]}`))
	f.Add([]byte(`{"PowerState": "On", "Actions": {"#ComputerSystem.Reset": {"target": "//elsewhere/"}}}`))
	f.Fuzz(func(t *testing.T, b []byte) {
		r, err := parseResource(b)
		if err != nil && !errors.Is(err, errAnswer) {
			t.Fatalf("error %v does not wrap errAnswer", err)
		}
		_ = r.reason()
		if target := r.reset().Target; target != "" && !strings.HasPrefix(target, serviceRoot+"/") {
			t.Fatalf("the target %q is accepted", target)
		}
	})
}
