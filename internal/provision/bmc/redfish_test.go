package bmc

import (
	"bytes"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"fmt"
	"io"
	"math/big"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"time"

	"dominion/internal/provision/bmc/bmctest"
)

// reply is an answer of an odd BMC. One without a status leaves the request to the usual BMC.
type reply struct {
	status       int
	body, header string
}

// oddBMC starts a BMC whose answers come from a function. It gets the reset type of a POST, and the URI of a GET.
func oddBMC(t *testing.T, odd func(b *bmctest.BMC, what string) reply) (b *bmctest.BMC) {
	var mu sync.Mutex
	mu.Lock()
	defer mu.Unlock()
	return bmctest.Redfish(t, func(w http.ResponseWriter, r *http.Request) bool {
		mu.Lock()
		defer mu.Unlock()
		body, _ := io.ReadAll(r.Body)
		r.Body = io.NopCloser(bytes.NewReader(body))
		in := struct{ ResetType string }{r.URL.RequestURI()}
		json.Unmarshal(body, &in)
		a := odd(b, in.ResetType)
		if key, value, ok := strings.Cut(a.header, ": "); ok {
			w.Header().Set(key, strings.ReplaceAll(value, "HOST", r.Host))
		}
		if a.status != 0 {
			w.WriteHeader(a.status)
			fmt.Fprint(w, a.body)
		}
		return a.status != 0
	})
}

// systemOf returns the BMC's system, with further properties of its reset action.
func systemOf(b *bmctest.BMC, reset string) reply {
	return reply{status: 200, body: fmt.Sprintf(`{"PowerState": %q, "Actions": {"#ComputerSystem.Reset": {%s}}}`,
		b.State(), reset)}
}

func errorOf(status int, id, text string) reply {
	return reply{status: status, body: fmt.Sprintf(`{"error": {"code": "Base.1.4.GeneralError",
		"message": "See the details.", "@Message.ExtendedInfo": [{"MessageId": %q, "Message": %q}]}}`, id, text)}
}

// wantOutcome runs an action. wantErr is a part of its error, or empty for success.
func wantOutcome(t *testing.T, c Controller, b *bmctest.BMC, action Action, changes, wantErr string) {
	t.Helper()
	_, err := c.Do(t.Context(), action)
	if (err == nil) != (wantErr == "") || !strings.Contains(fmt.Sprint(err), wantErr) || b.Changes() != changes {
		t.Errorf("Do(%s) = %v, after the changes %q; want %q and %q", action, err, b.Changes(), wantErr, changes)
	}
}

func TestCycleReadsResetTypesFirst(t *testing.T) {
	for name, x := range map[string]struct {
		types, accepted, changes, err string
	}{
		"ForceOn":         {`"ForceOn", "ForceOff"`, "ForceOn", "off on", ""},
		"no list":         {"", "ForceOn", "off on", ""},
		"only PowerCycle": {`"PowerCycle", "ForceOff"`, "PowerCycle", "off on", ""},
		"no way back":     {`"ForceOff", "Nmi"`, "", "", "it allows only the reset types ForceOff, Nmi; nothing was switched"},
	} {
		for how, reset := range map[string]string{
			"inline":     `"ResetType@Redfish.AllowableValues": [` + x.types + `]`,
			"ActionInfo": `"@Redfish.ActionInfo": "/redfish/v1/ResetActionInfo"`,
		} {
			t.Run(name+" "+how, func(t *testing.T) {
				b := oddBMC(t, func(b *bmctest.BMC, what string) reply {
					switch {
					case what == bmctest.System:
						return systemOf(b, reset)
					case what == "/redfish/v1/ResetActionInfo" && x.types != "":
						list := `{"Parameters": [{"Name": "ResetType", "AllowableValues": [` + x.types + `]}]}`
						return reply{status: 200, body: list}
					case what == "On":
						return errorOf(400, "Base.1.4.ActionParameterNotSupported", "")
					case what != x.accepted:
						return reply{}
					case what == "PowerCycle":
						b.Switch("off")
					}
					b.Switch("on")
					return reply{status: 204}
				})
				wantOutcome(t, controllerOf(t, b), b, Cycle, x.changes, x.err)
			})
		}
	}
}

func TestBusyBMCIsLeftAloneAsLongAsItAsks(t *testing.T) {
	for _, busyAt := range []string{systemsPath, "ForceOff", "On"} {
		t.Run(busyAt, func(t *testing.T) {
			t.Parallel()
			var until time.Time
			b := oddBMC(t, func(_ *bmctest.BMC, what string) reply {
				if time.Now().Before(until) {
					t.Errorf("%s comes too early", what)
				} else if what != busyAt || !until.IsZero() {
					return reply{}
				} else {
					until = time.Now().Add(time.Second)
				}
				return reply{status: 503, header: "Retry-After: 1"}
			})
			wantOutcome(t, controllerOf(t, b), b, Cycle, "off on", "")
		})
	}
}

func TestCycleFollowsTask(t *testing.T) {
	const leftOff = "the power is off, and switching it on failed: the BMC's task failed: "
	const failed = `{"TaskState": "Exception", "Messages": [{"Message": "Started.", "Severity": "OK"},
		{"Message": "No supply.", "Severity": "Critical"}]}`
	for name, x := range map[string]struct {
		reset, location string
		end             reply
		changes, err    string
	}{
		"the task fails": {"On", "/mon/7", reply{status: 200, body: failed}, "off", leftOff + "No supply."},
		"the monitor fails": {
			"On", "https://HOST/redfish/v1/Tasks/7", errorOf(500, "", "Hot."), "off", leftOff + "HTTP status 500: Hot.",
		},
		"the cut fails": {"ForceOff", "/mon/7", reply{status: 200, body: failed}, "", "task failed: No supply."},
		"it succeeds":   {"On", "/mon/7", reply{status: 204}, "off on", ""},
		"it is gone":    {"On", "/mon/7", reply{status: 404}, "off on", ""},
	} {
		t.Run(name, func(t *testing.T) {
			polls := 0
			b := oddBMC(t, func(b *bmctest.BMC, what string) reply {
				if what == x.reset {
					return reply{status: 202, header: "Location: " + x.location}
				} else if !strings.HasSuffix(what, "/7") {
					return reply{}
				}
				if polls++; polls < 3 {
					return reply{status: 202, body: `{"TaskState": "Running"}`}
				} else if x.err == "" {
					b.Switch("on")
				}
				return x.end
			})
			wantOutcome(t, controllerOf(t, b), b, Cycle, x.changes, x.err)
		})
	}
}

func TestLinksTakeTheLoginNowhereElse(t *testing.T) {
	other := oddBMC(t, func(*bmctest.BMC, string) reply { t.Error("another BMC got a request"); return reply{} })
	host := strings.TrimPrefix(other.URL, "redfish://")
	for _, link := range []string{"https://" + host + "/x", "//" + host + "/x", "@" + host + "/x", "http://" + host} {
		b := oddBMC(t, func(b *bmctest.BMC, what string) reply {
			switch what {
			case bmctest.System:
				return systemOf(b, fmt.Sprintf(`"@Redfish.ActionInfo": %q`, link))
			case "On":
				body := fmt.Sprintf(`{"@odata.id": %q, "TaskMonitor": %[1]q}`, link)
				if b.Changes() == "off" {
					b.Switch("off") // It stays off, so that a task would be polled.
				} else {
					b.Switch("on")
				}
				return reply{202, body, "Location: " + link}
			}
			return reply{}
		})
		wantOutcome(t, controllerOf(t, b), b, Cycle, "off off on", "")
		b = oddBMC(t, func(*bmctest.BMC, string) reply { return pageOf(0, link, "1") })
		wantOutcome(t, controllerOf(t, b), b, Status, "", "more systems than the 1")
	}
}

func TestBMCsOwnReasonIsShown(t *testing.T) {
	const forbids = "the BMC denied the request (HTTP status 403: "
	for want, a := range map[string]reply{
		forbids + "This request needs a licence.)":  errorOf(403, "V.1.0.Licence", "This request needs a licence."),
		forbids + "Base.1.5.PasswordChangeRequired": errorOf(403, "Base.1.5.PasswordChangeRequired", ""),
		forbids + "check the user's role":           {status: 403, body: "<html>"},
		"or password (HTTP status 401: Locked.)":    errorOf(401, "", "Locked."),
		"500: [2J a b c":                            {status: 500, body: "\x1b[2J\ra\u202eb\u009bc"},
		"500: *** *** xxx": {
			status: 500, body: bmctest.Password + " s3cret%24of%27BMC " + strings.Repeat("x", 5000),
		},
		"(retry after ": {status: 503, header: "Retry-After: 86400"},
	} {
		b := oddBMC(t, func(*bmctest.BMC, string) reply { return a })
		_, err := controllerOf(t, b).Do(t.Context(), Status)
		if text := fmt.Sprint(err); !strings.Contains(text, want) || len(text) > 400 {
			t.Errorf("the error is %q; want %q", text, want)
		}
	}
}

// pageOf returns one page of the collection of systems.
func pageOf(count int, next string, ids ...string) reply {
	var members []map[string]string
	for _, id := range ids {
		members = append(members, map[string]string{"@odata.id": systemsPath + "/" + id})
	}
	b, _ := json.Marshal(map[string]any{
		"Members": members, "Members@odata.count": count, "Members@odata.nextLink": next,
	})
	return reply{status: 200, body: string(b)}
}

func TestSystemIsChosenOnlyIfThereIsNoDoubt(t *testing.T) {
	const own, next = "System.Embedded.1", systemsPath + "?$skip=1"
	textCount := strings.Replace(pageOf(1, "", own).body, ":1", `:"1"`, 1)
	const both = "has 2 systems; find the node's system, and add its path to the address, as in " +
		"bmc=redfish://HOST/PATH: " + bmctest.System + ", /redfish/v1/Systems/Node2 (serial number S2)"
	for name, x := range map[string]struct {
		first, second reply
		changes, err  string
	}{
		"two":                 {first: pageOf(2, "", own, "Node2"), err: both},
		"two pages":           {first: pageOf(2, next, own), second: pageOf(2, "", "Node2"), err: both},
		"a missing page":      {first: pageOf(4, "", own), err: "more systems than the 1"},
		"pages in a ring":     {first: pageOf(0, next, own), second: pageOf(0, next, own), err: "more systems"},
		"one is unreadable":   {first: pageOf(2, "", own, "Gone"), err: "has 2 systems"},
		"one has no reset":    {first: pageOf(2, next, "GPUs"), second: pageOf(2, "", own), changes: "off"},
		"one is updated":      {first: pageOf(2, "", own, "Busy"), err: "has 2 systems"},
		"one on a full page":  {first: pageOf(1, next, own), changes: "off"},
		"a count in a string": {first: reply{status: 200, body: textCount}, changes: "off"},
	} {
		t.Run(name, func(t *testing.T) {
			b := oddBMC(t, func(_ *bmctest.BMC, what string) reply {
				return map[string]reply{
					systemsPath: x.first, next: x.second,
					systemsPath + "/GPUs": {status: 200, body: `{"PowerState": "On"}`},
					systemsPath + "/Busy": {status: 200, body: `{"PowerState": "On", "Status": {"State": "Updating"}}`},
					systemsPath + "/Node2": {
						status: 200,
						body:   `{"PowerState": "On", "SerialNumber": "S2", "Actions": {"#ComputerSystem.Reset": {}}}`,
					},
				}[what]
			})
			wantOutcome(t, controllerOf(t, b), b, TurnOff, x.changes, x.err)
		})
	}
}

func TestRSAKeyExchangeNeedsItsOption(t *testing.T) {
	b := bmctest.RedfishTLS(t, &tls.Config{
		MaxVersion: tls.VersionTLS12, CipherSuites: []uint16{tls.TLS_RSA_WITH_AES_256_GCM_SHA384},
	}, nil)
	wantOutcome(t, controllerOf(t, b), b, Cycle, "", "the TLS handshake with the BMC failed: remote error: "+
		"tls: handshake failure; if the BMC supports only RSA key exchange, add ?cipher=rsa")
	b.URL += "?cipher=rsa"
	wantOutcome(t, controllerOf(t, b), b, Cycle, "off on", "")
	c := controllerOf(t, b)
	c.Pin = ""
	wantOutcome(t, c, b, Cycle, "off on", "certificate cannot be verified")
}

func TestTLSErrorIsNotCalledSilence(t *testing.T) {
	b := bmctest.RedfishTLS(t, &tls.Config{MinVersion: tls.VersionTLS10, MaxVersion: tls.VersionTLS11}, nil)
	wantOutcome(t, controllerOf(t, b), b, Status, "", "does not support TLS 1.2")
	plain := httptest.NewServer(http.NotFoundHandler())
	defer plain.Close()
	b.URL = "redfish://" + plain.Listener.Addr().String()
	wantOutcome(t, controllerOf(t, b), b, Status, "", "this port does not speak TLS")
}

func TestCertificateWithNegativeSerialCanBePinned(t *testing.T) {
	public, private, _ := ed25519.GenerateKey(nil)
	template := &x509.Certificate{SerialNumber: big.NewInt(0x7edcba98)}
	der, err := x509.CreateCertificate(rand.Reader, template, template, public, private)
	if err != nil {
		t.Fatal(err)
	}
	der[bytes.Index(der, template.SerialNumber.Bytes())] |= 0x80 // Go makes none, and a pin needs no signature.
	cert := tls.Certificate{Certificate: [][]byte{der}, PrivateKey: private}
	b := bmctest.RedfishTLS(t, &tls.Config{Certificates: []tls.Certificate{cert}}, nil)
	wantOutcome(t, controllerOf(t, b), b, Cycle, "off on", "")
}

func FuzzOwnPath(f *testing.F) {
	for _, link := range []string{"/a?b", "https://BMC:443/a", "//x/a", "@x/a", "/%2fx", "https:/a", "https:a"} {
		f.Add(link)
	}
	f.Fuzz(func(t *testing.T, link string) {
		path := Address{Protocol: Redfish, Host: "bmc"}.ownPath(link)
		if r, err := http.NewRequest(http.MethodGet, "https://bmc"+path, nil); err == nil && r.URL.Host != "bmc" {
			t.Fatalf("%q leads to %s", link, r.URL)
		}
	})
}
