// Package standbyhosts lets several hosts run one overlord: they share keys, stand by and take over. It also
// serves the install line, which names all hosts.
package standbyhosts

import (
	"cmp"
	"crypto/tls"
	"sync"
	"sync/atomic"
	"time"

	"dominion/internal/overlord/permissions/access"
	"dominion/internal/overlord/shared/core"
	"dominion/internal/overlord/shared/methods"
	"dominion/internal/sys/hook"
)

// Host is the local host of an overlord that may have several.
type Host struct {
	*core.Core
	Addresses *addressBook
	Standby   *standbyServer // nil: no other host can have the store

	access  *access.Control
	methods *methods.Catalogue
	serve   func(*tls.Conn)

	hosted      hosted
	admission   admission
	settings    *settingsBook
	joinedTo    *joined                   // where this host got its keys; nil: it is the first
	joining     sync.Mutex                // held while another host gets the keys
	askedKeys   atomic.Pointer[time.Time] // when another host last fetched them
	contact     atomic.Pointer[rootContact]
	keepingList sync.Mutex // held while SaveRevocations writes

	announced atomic.Pointer[[]string] // It is nil unless a move was announced.
	move      moveProgress
}

// New returns a Host. serve runs the session of a machine that has waited for the takeover.
func New(co *core.Core, ac *access.Control, m *methods.Catalogue, serve func(*tls.Conn)) *Host {
	hs := &Host{Core: co, access: ac, methods: m, serve: serve}
	hs.admission.hooksDir = cmp.Or(co.Config.Hooks.Dir, co.Config.Root+hook.DefaultDir)
	hs.NoteAdmission(co.Config)
	return hs
}
