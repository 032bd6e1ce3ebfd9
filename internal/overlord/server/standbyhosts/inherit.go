package standbyhosts

import (
	"encoding/json"
	"errors"
	"io/fs"
	"log/slog"
	"maps"
	"net/http"
	"reflect"
	"slices"
	"strings"
	"sync"
	"time"

	"dominion/api/apipb"
	"dominion/internal/overlord/permissions/access"
	"dominion/internal/overlord/shared/serving"
	"dominion/internal/overlord/shared/settings"
	"dominion/internal/overlord/shared/statedir"
	"dominion/internal/text/truncate"
	"dominion/internal/trust/pki"
	"dominion/internal/trust/policy"
)

const (
	headerSettings = "Dominion-Settings" // JSON: a hostSettings, on requests between hosts and on the keys

	forgetSettings = 3 * takeEvery // Status forgets a host that is silent for so long.
	maxHostName    = 300           // maxHostName is in bytes.
)

// hostSettings is what a host tells another about the keys that change what an order means.
type hostSettings struct {
	Keys settings.OrderKeys `json:"keys"`
	// Inherits reports whether the sender takes the keys that it lacks from the receiver.
	Inherits bool      `json:"inherits,omitempty"`
	Files    hostFiles `json:"files,omitzero"`

	heard time.Time
}

// settingsBook keeps a failover from changing what an order means. A host inherits the order keys of the host that it
// joined. A host without statedir.Inherited does not, because an upgrade must widen no order. A nil book is empty.
type settingsBook struct {
	own settings.Config // own has nothing inherited.
	dir *pki.Dir
	log *slog.Logger

	digestAdmission func() string

	mu        sync.Mutex
	inherited settings.OrderKeys      // inherited is nil unless this host inherits.
	others    map[string]hostSettings // others is keyed by address.
}

func newSettingsBook(hs *Host) *settingsBook {
	return &settingsBook{
		own: hs.Config, dir: hs.Dir, log: hs.Log, digestAdmission: hs.digestAdmission,
		others: make(map[string]hostSettings),
	}
}

func (b *settingsBook) digestFiles() hostFiles {
	digest, err := policy.DigestOf(access.FindPolicy(b.own.Policy, b.dir.Path()))
	if err != nil {
		digest = "unreadable"
	}
	return hostFiles{Policy: digest, Admission: b.digestAdmission()}
}

// loadInherited reads what this host has inherited before.
func (b *settingsBook) loadInherited() {
	text, err := b.dir.ReadFile(statedir.Inherited)
	if errors.Is(err, fs.ErrNotExist) {
		return
	}
	b.inherited = make(settings.OrderKeys)
	if err == nil {
		err = json.Unmarshal(text, &b.inherited)
	}
	if err != nil {
		b.log.Warn("cannot read the inherited settings; they are unavailable until the other host responds", "error",
			err)
	}
}

// saveInherited writes the file. The caller holds b.mu, or has not shared b yet.
func (b *settingsBook) saveInherited() error {
	text, err := json.Marshal(b.inherited)
	if err != nil {
		return err
	}
	return b.dir.WriteFile(statedir.Inherited, text)
}

// applyInherited gives c the inherited keys that it does not write.
func (b *settingsBook) applyInherited(c *settings.Config) {
	if b == nil {
		return
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	if len(b.inherited) > 0 {
		c.InheritOrderKeys(b.inherited)
	}
}

// addToRequest tells the host that this one joined what this host's own file writes.
func (b *settingsBook) addToRequest(h http.Header) {
	if b == nil {
		return
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	setSettingsHeader(h, hostSettings{Keys: b.own.ListOrderKeys(), Inherits: b.inherited != nil, Files: b.digestFiles()})
}

// learnFromAnswer notes and inherits the keys of the host that this one joined.
func (b *settingsBook) learnFromAnswer(address string, h http.Header) {
	if b == nil {
		return
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	keys := b.noteHostLocked(address, h)
	if keys == nil || b.inherited == nil || reflect.DeepEqual(keys, b.inherited) {
		return
	}

	b.inherited = keys
	if err := b.saveInherited(); err != nil {
		b.log.Warn("cannot save the inherited settings", "error", err)
	}
}

// answerRequest notes the keys of an authenticated host, and sends it those that this host writes or inherits.
func (b *settingsBook) answerRequest(w http.ResponseWriter, r *http.Request, ownAddress string) {
	if b == nil {
		return
	}
	c := b.own
	b.applyInherited(&c)
	setSettingsHeader(w.Header(), hostSettings{Keys: c.ListOrderKeys(), Files: b.digestFiles()})

	address := truncate.Line(r.Header.Get(headerHosts), maxHostName)
	if address == ownAddress { // Hosts behind a balancer share their address.
		address = serving.IPOf(r.RemoteAddr).String()
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	b.noteHostLocked(address, r.Header)
}

// noteHostLocked remembers and returns the keys in a header. It returns nil if the header has none.
func (b *settingsBook) noteHostLocked(address string, h http.Header) settings.OrderKeys {
	var said hostSettings
	if json.Unmarshal([]byte(h.Get(headerSettings)), &said) != nil || said.Keys == nil {
		return nil
	}

	delete(b.others, address)
	b.dropSilentLocked()
	if len(b.others) < maxHosts {
		said.heard = time.Now()
		b.others[address] = said
	}
	return said.Keys
}

func (b *settingsBook) dropSilentLocked() {
	maps.DeleteFunc(b.others, func(_ string, s hostSettings) bool { return time.Since(s.heard) > forgetSettings })
}

// listNotices names each host on which orders or rights would differ from those by the configuration in force.
func (b *settingsBook) listNotices(inForce *settings.Config, policyDigest string) (out []*apipb.Notice) {
	if b == nil {
		return nil
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	b.dropSilentLocked()

	for _, address := range slices.Sorted(maps.Keys(b.others)) {
		keys := make(settings.OrderKeys)
		if b.others[address].Inherits {
			keys = inForce.ListOrderKeys()
		}
		maps.Copy(keys, b.others[address].Keys)

		own := hostFiles{Policy: policyDigest, Admission: b.digestAdmission()}
		texts := b.others[address].Files.describeDifferences(address, own)
		if differing := inForce.CompareOrderKeys(keys); len(differing) > 0 {
			texts = append(texts, address+" has different values for "+strings.Join(differing, ", ")+", so a failover "+
				"would change how orders behave; set the same values in overlord.yaml on both hosts, and restart the "+
				"overlord on the host that you change")
		}
		for _, text := range texts {
			out = append(out, &apipb.Notice{Subject: "standby", Level: apipb.NoticeWarning, Text: text})
		}
	}
	return out
}

func setSettingsHeader(h http.Header, s hostSettings) {
	text, _ := json.Marshal(s) // The values are valid JSON.
	h.Set(headerSettings, string(text))
}

// exchangeWithHost swaps addresses and settings with an authenticated host.
func (hs *Host) exchangeWithHost(w http.ResponseWriter, r *http.Request) {
	hs.Addresses.exchange(w, r)
	hs.settings.answerRequest(w, r, hs.Addresses.own())
}
