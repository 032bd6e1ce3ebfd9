package identity

import (
	"errors"
	"maps"
	"os"
	"path/filepath"
	"slices"

	"dominion/internal/minion/agent"
	"dominion/internal/sys/statefile"
	"dominion/internal/trust/pki"
)

// recoverName replaces a damaged file "renamed" by the name in the machine's certificate. The configured name would
// lock it out, because that is revoked.
func (s *Settings) recoverName() {
	files, _ := os.ReadDir(filepath.Join(s.State, DirCerts.Name)) // Without a certificate it has to enrol anyway.
	for _, file := range files {
		text, _ := DirCerts.In(file.Name()).Read(statefile.Path(s.State))
		certs, err := pki.ParseCerts(text)
		if err != nil {
			continue
		}
		if id, err := pki.IdentityOf(certs[0]); err == nil {
			s.renamed.Name = id.Name
			return
		}
	}
}

// recoverMoves replaces a damaged file "moved". The agent then dials each overlord at the configured addresses, and at
// all that any order has named.
func (s *Settings) recoverMoves() {
	overlords, _ := fileOverlords.Read(statefile.Path(s.State)) // The configured addresses remain.
	s.moves = make(map[string]move)
	for _, address := range slices.Sorted(maps.Keys(overlords)) {
		m := s.moves[overlords[address]]
		m.To = append(m.To, address)
		if slices.Contains(s.Overlords, address) {
			m.Replaces = append(m.Replaces, address)
		}
		s.moves[overlords[address]] = m
	}
}

// repairFiles logs what ApplyOrders has found damaged, and stores what it has recovered. If a write fails, the next
// start recovers the same.
func (s *Store) repairFiles() {
	if damage := s.cfg.renamedDamage; damage != nil {
		s.log.Warn("a file in the state directory is damaged; using the name in the certificate", "name", s.cfg.Name,
			"error", errors.Join(damage, fileRenamed.Write(s.dir, s.cfg.renamed)))
	}
	if damage := s.cfg.movedDamage; damage != nil {
		s.log.Warn("a file in the state directory is damaged; trying every known overlord address",
			"addresses", s.cfg.Overlords, "error", errors.Join(damage, fileMoved.Write(s.dir, s.cfg.moves)))
	}
}

// replaceLostRoot writes a deleted root.crt again. The pin has found the root in the machine's own certificates.
func (s *Store) replaceLostRoot() {
	if len(s.certs) == 0 || agent.ReadIfPresent(s.dir, FileRoot) != nil {
		return
	}
	if err := s.keepRoot(); err != nil {
		s.log.Warn("cannot save the root certificate; the pin will be required again at the next start", "error", err)
	}
}
