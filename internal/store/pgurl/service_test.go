package pgurl

import (
	"errors"
	"os"
	"testing"
)

func TestFilesOfAServiceAreFound(t *testing.T) {
	dir := t.TempDir()
	services := "[other]\nsslrootcert=/other\n[dom]\nsslrootcert=" + dir + "/db.crt\n"
	err := errors.Join(os.WriteFile(dir+"/services", []byte(services), 0o600), os.WriteFile(dir+"/db.crt", nil, 0o600))
	if err != nil {
		t.Fatal(err)
	}

	if got := FilesOf("postgres://?service=dom&servicefile=" + dir + "/services"); got["sslrootcert"] != dir+"/db.crt" {
		t.Errorf("FilesOf() = %v; want the service's sslrootcert, or a backup lacks it", got)
	}
}

func TestPlusInAPathIsNoBlank(t *testing.T) {
	path := t.TempDir() + "/a+b"
	if err := os.WriteFile(path, []byte("*:*:*:*:secret\n"), 0o600); err != nil {
		t.Fatal(err)
	}

	place := "postgres://u@db1/d?passfile=" + path
	if c, err := Parse(place); err != nil || c.Password != "secret" {
		t.Errorf("the driver has not read %s: %v", path, err)
	}
	if got := FilesOf(place)["passfile"]; got != path {
		t.Errorf("FilesOf() has %q; want %q, or a backup lacks it", got, path)
	}
}
