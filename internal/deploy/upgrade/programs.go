package upgrade

import (
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"

	"dominion/blob"
	"dominion/internal/deploy/install"
)

// Programs are files on the operator's computer, by architecture.
type Programs map[string]string

// Architecture returns Go's name for the output of uname -m.
func Architecture(name string) string {
	switch name {
	case "x86_64":
		return "amd64"
	case "aarch64":
		return "arm64"
	}
	return name
}

// architectureOf returns the architecture of a Linux program from the start of its file, or "".
func architectureOf(header []byte) string {
	if len(header) < 20 || !bytes.HasPrefix(header, []byte("\x7fELF\x02\x01")) { // 64 bits, little-endian
		return ""
	}
	return map[uint16]string{62: "amd64", 183: "arm64"}[binary.LittleEndian.Uint16(header[18:])] // e_machine in elf(5)
}

func readArchitecture(path string) (string, error) {
	info, err := os.Stat(path)
	if err != nil {
		return "", err
	}
	if !info.Mode().IsRegular() || info.Size() == 0 || info.Size() > MaxProgram {
		return "", fmt.Errorf("%s is not a program file", path)
	}
	f, err := os.Open(path)
	if err != nil {
		return "", err
	}
	defer f.Close()
	header, err := io.ReadAll(io.LimitReader(f, 20))
	return architectureOf(header), err
}

// inFolder returns the Linux programs of a package or a checkout. bin is the folder of its command.
func inFolder(bin string) Programs {
	found := Programs{}
	for _, arch := range []string{"amd64", "arm64"} {
		for _, name := range []string{"dominion", install.ProgramPrefix + arch, "../lib/dominion/" + install.ProgramPrefix + arch, "linux-" + arch + "/dominion"} {
			path := filepath.Join(bin, name)
			if is, _ := readArchitecture(path); is == arch && found[arch] == "" { // most of these do not exist
				found[arch] = path
			}
		}
	}
	return found
}

// OwnPrograms returns the Linux programs of the package that the program at self belongs to. It leaves out
// those of another version, which an upgrade of this computer's own agent leaves behind.
func OwnPrograms(self, version string) (own Programs, outdated []string) {
	if resolved, err := filepath.EvalSymlinks(self); err == nil {
		self = resolved
	}
	own = inFolder(filepath.Dir(self))
	if arch, _ := readArchitecture(self); arch != "" {
		own[arch] = self
	}
	for arch, path := range own {
		if path == self {
			continue
		}
		if b, err := os.ReadFile(path); err != nil || !bytes.Contains(b, []byte(version)) {
			delete(own, arch)
			outdated = append(outdated, path)
		}
	}
	return own, outdated
}

// Add adds FILE, ARCHITECTURE=FILE, or the programs in the folder of an unpacked package.
func (p Programs) Add(word string) error {
	given, path, named := strings.Cut(word, "=")
	if _, err := os.Stat(word); err == nil || !named {
		given, path = "", word
	}
	if info, err := os.Stat(path); err == nil && info.IsDir() && given == "" {
		return p.addFolder(path)
	}
	arch, err := readArchitecture(path)
	switch given = Architecture(given); {
	case err != nil:
		return err
	case given == "" && arch == "":
		return errors.New("not a Linux program for amd64 or arm64; if it is a package, unpack it first, or use " +
			"ARCHITECTURE=FILE")
	case given != "" && arch != "" && given != arch:
		return fmt.Errorf("the program is built for %s", arch)
	case arch == "":
		arch = given
	}
	return p.set(arch, path)
}

func (p Programs) addFolder(dir string) error {
	found := inFolder(dir)
	if len(found) == 0 {
		found = inFolder(filepath.Join(dir, "bin"))
	}
	if len(found) == 0 {
		return errors.New("the directory contains no Dominion program for Linux")
	}
	for arch, path := range found {
		if err := p.set(arch, path); err != nil {
			return err
		}
	}
	return nil
}

func (p Programs) set(arch, path string) error {
	if p[arch] != "" {
		return fmt.Errorf("%s was already specified as the program for %s", p[arch], arch)
	}
	p[arch] = path
	return nil
}

// CopyTo copies a program into dir under its FileName, and returns its digest. The copy cannot change
// between the signature and the upload.
func CopyTo(dir, path string) (blob.Digest, error) {
	f, err := os.CreateTemp(dir, "program")
	if err != nil {
		return blob.Digest{}, err
	}
	sum := sha256.New()
	if err := errors.Join(fromFile(path)(io.MultiWriter(f, sum)), f.Chmod(0o700), f.Close()); err != nil {
		return blob.Digest{}, err
	}
	d := blob.Digest(sum.Sum(nil))
	return d, os.Rename(f.Name(), filepath.Join(dir, FileName(d)))
}
