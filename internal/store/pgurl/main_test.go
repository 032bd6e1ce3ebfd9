package pgurl

import (
	"log"
	"os"
	"testing"
)

// TestMain hides the developer's ~/.pgpass, service file and certificates, which the driver reads with each URL.
func TestMain(m *testing.M) {
	if err := os.Setenv("HOME", "/nonexistent"); err != nil {
		log.Fatal(err)
	}
	m.Run()
}
