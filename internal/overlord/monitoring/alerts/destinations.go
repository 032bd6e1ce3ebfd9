package alerts

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"os"
	"path/filepath"
	"reflect"
	"slices"

	"dominion/internal/machine/notify"
	"dominion/internal/overlord/monitoring/eventhooks"
	"dominion/internal/store"
)

// maxSessions is the number of recipients that a mail server gets at once. Some servers allow only three.
const maxSessions = 2

// settings is what the store has about a destination. All of it is sealed, so that who can write to the database
// cannot send the secrets elsewhere.
type settings struct {
	Hook  notify.Hook `json:"hook"`
	SetBy string      `json:"set_by"`
	Root  bool        `json:"root"` // Root on the overlord's host chose the address, so it may be a local one.
}

// destination is a file of dominion alert add, or a stored destination. A change makes a new one.
type destination struct {
	settings
	name     string
	file     string        // It is empty for a stored destination.
	unread   bool          // The stored settings could not be opened.
	sessions chan struct{} // Each attempt holds one place.
}

func newDestination(name, file string, set settings) *destination {
	return &destination{settings: set, name: name, file: file, sessions: make(chan struct{}, maxSessions)}
}

// queues names a service's queue after its kind, since each kind divides its alerts in its own way.
func (d *destination) queues() (out []store.AlertQueue) {
	for _, to := range d.Hook.Recipients() {
		out = append(out, store.AlertQueue{Destination: d.name, Recipient: cmp.Or(to, d.Hook.Service)})
	}
	return out
}

func (s *Service) siteOf(d *destination) notify.Site {
	site := s.site
	site.Guarded = !d.Root
	return site
}

func sealID(name string) []byte { return []byte("alert destination " + name) }

func (s *Service) loadStored(ctx context.Context) error {
	rows, err := s.Storage.DB.AlertDestinations(ctx)
	for _, row := range rows {
		d := newDestination(row.Name, "", settings{})
		plain, err := s.Storage.DB.SealKey().Open(sealID(row.Name), row.Settings)
		d.unread = err != nil || json.Unmarshal(plain, &d.settings) != nil
		s.stored[row.Name] = d
	}
	return err
}

func (s *Service) hooksDir() string { return s.hooks.Runner.Dir(eventhooks.PointEvent) }

// rescan reads the files again, and unites them with the stored destinations. A file counts only if the overlord
// would run it; package events reports the others.
func (s *Service) rescan() {
	s.scanning.Lock()
	defer s.scanning.Unlock()
	usable, damaged, programs := make(map[string]*destination), make(map[string]string), 0
	entries, _ := os.ReadDir(s.hooksDir()) // Most hosts have no such directory, and status reports other faults.
	for _, e := range entries {
		if s.hooks.Runner.Check(eventhooks.PointEvent, e.Name()) != nil {
			continue
		}
		file := filepath.Join(s.hooksDir(), e.Name())
		switch h, plain, err := notify.ReadFile(file); {
		case plain:
			usable[e.Name()] = newDestination(e.Name(), file, settings{Hook: h, Root: true})
		case errors.Is(err, notify.ErrDamaged):
			damaged[e.Name()] = err.Error()
		default:
			programs++
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.hidden = nil
	for name, d := range s.stored {
		if usable[name] != nil {
			s.hidden = append(s.hidden, name)
		} else if !d.unread {
			usable[name] = d
		}
	}
	slices.Sort(s.hidden)
	for name, old := range s.usable {
		switch d := usable[name]; {
		case d == old:
		case d != nil && d.file != "" && d.file == old.file && reflect.DeepEqual(d.Hook, old.Hook):
			usable[name] = old
		case d != nil:
			delete(s.losses, name)
		}
	}
	s.usable, s.damaged, s.programs = usable, damaged, programs
}
