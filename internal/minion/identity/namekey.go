package identity

import (
	"errors"
	"io/fs"
	"slices"

	"dominion/internal/minion/agent"
	"dominion/internal/trust/pki"
)

// useKeyOfName gives a renamed machine a key of its own, because a revocation of the old name would refuse the old
// key. That key is kept for the case that the name changes back, as a host name may. Each step can be repeated.
func (s *Store) useKeyOfName() error {
	names, kept := s.certifiedNames(), dirKeys.In(s.cfg.Name+".key").Name
	if slices.Contains(names, s.cfg.Name) {
		_ = s.dir.Root().Remove(kept) // Most machines have none.
		return nil
	}
	key, err := s.dir.LoadKey(kept)
	switch {
	case errors.Is(err, fs.ErrNotExist) && len(names) == 0:
		return nil
	case errors.Is(err, fs.ErrNotExist):
		key, err = pki.NewKey()
	}
	if err != nil {
		return err
	}
	old, err := pki.MarshalKey(s.key)
	if err != nil {
		return err
	}
	for _, name := range names {
		if err := dirKeys.In(name+".key").Write(s.dir, old); err != nil {
			return err
		}
		s.log.Warn("this machine has a new name, so it uses a different key", "name", s.cfg.Name, "former", name)
	}
	text, err := pki.MarshalKey(key)
	if err != nil {
		return err
	}
	s.key = key
	return agent.FileKey.Write(s.dir, text)
}

// certifiedNames returns the names in this machine's certificates for its present key.
func (s *Store) certifiedNames() (names []string) {
	files, _ := s.dir.List(DirCerts.Name) // loadCredentials reports what cannot be read.
	for _, file := range files {
		b, _ := DirCerts.In(file).Read(s.dir)
		certs, err := pki.ParseCerts(b)
		if err != nil || !s.key.PublicKey.Equal(certs[0].PublicKey) {
			continue
		}
		if id, err := pki.IdentityOf(certs[0]); err == nil && !slices.Contains(names, id.Name) {
			names = append(names, id.Name)
		}
	}
	return names
}
