package overlord

import (
	"testing"
	"time"

	"dominion/internal/overlord/shared/settings"
	"dominion/internal/testing/fleettest/freeport"
)

func TestListenWaitsForAPortThatIsAboutToBeFree(t *testing.T) {
	t.Parallel()
	address := freeport.Address(t, "tcp")
	held, err := listen(settings.Config{Listen: address})
	if err != nil {
		t.Fatal(err)
	}
	time.AfterFunc(portWait/50, func() { held.Close() })

	ln, err := listen(settings.Config{Listen: address})
	if err != nil {
		t.Fatal(err)
	}
	ln.Close()
}
