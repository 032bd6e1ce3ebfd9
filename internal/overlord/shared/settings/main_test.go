package settings

import (
	"log"
	"os"
	"testing"
)

// TestMain hides the developer's ~/.pgpass, service file and certificates, which a store's URL leads to.
func TestMain(m *testing.M) {
	if err := os.Setenv("HOME", "/nonexistent"); err != nil {
		log.Fatal(err)
	}
	m.Run()
}
