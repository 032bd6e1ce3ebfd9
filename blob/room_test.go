package blob_test

import (
	"bytes"
	"errors"
	"testing"
	"testing/iotest"
	"testing/synctest"
	"time"

	"dominion/blob"
)

// One owner's uploads push out his own files, never those of another, and stop at his share.
func TestOwnersHaveShares(t *testing.T) {
	s := open(t, t.TempDir(), blob.Options{Max: 1000})
	send := func(owner string, seed byte, size int) (blob.Digest, error) {
		data, d := random(seed, size)
		if _, err := s.ReceiveFrom(t.Context(), owner, blob.UploadID{seed}, 0, iotest.OneByteReader(bytes.NewReader(data))); err != nil {
			return d, err
		}
		return d, s.Commit(blob.UploadID{seed}, d, int64(size))
	}
	hers, err := send("alice", 1, 200)
	for seed := byte(2); err == nil && seed < 9; seed++ {
		_, err = send("eve", seed, 300)
	}
	if err != nil {
		t.Fatal(err)
	}
	if _, err := send("eve", 9, 751); !errors.Is(err, blob.ErrNoRoom) || s.Received(blob.UploadID{9}) != 0 {
		t.Errorf("beyond the share: %v, and %d bytes are kept", err, s.Received(blob.UploadID{9}))
	}
	if _, err := send("eve", 10, 750); err != nil {
		t.Errorf("the whole share: %v", err)
	}
	if _, ok := s.Has(hers); !ok {
		t.Error("alice's file was pushed out")
	}
}

type spare int64

func (s spare) Spare() int64 { return int64(s) }

func TestFetchLeavesTheDiskFree(t *testing.T) {
	s := open(t, t.TempDir(), blob.Options{Disk: spare(100)})
	_, d := random(1, 101)
	if _, err := s.Fetch(t.Context(), d, 101, nil); !errors.Is(err, blob.ErrNoRoom) {
		t.Errorf("Fetch = %v; want no room", err)
	}
}

// allowance is a full disk that lets the store have a fixed size.
type allowance int64

func (allowance) Spare() int64                { return -1 }
func (a allowance) SpareFor(used int64) int64 { return int64(a) - used }

func TestDiskMayGrantAnAllowanceToASmallStore(t *testing.T) {
	s := open(t, t.TempDir(), blob.Options{Disk: allowance(400)})
	if !s.CanHold(300) || s.CanHold(301) {
		t.Errorf("CanHold(300) = %t, CanHold(301) = %t; want three quarters of 400", s.CanHold(300), s.CanHold(301))
	}
	_, d := random(1, 401)
	if _, err := s.Fetch(t.Context(), d, 401, nil); !errors.Is(err, blob.ErrNoRoom) {
		t.Errorf("Fetch = %v; want no room", err)
	}
}

// roomyDisk counts how often it is asked.
type roomyDisk struct{ asked int }

func (d *roomyDisk) Spare() int64 {
	d.asked++
	return 1 << 40
}

func TestRoomyDiskIsAskedByTimeAndNotForEachWrite(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk := new(roomyDisk)
		s := open(t, t.TempDir(), blob.Options{Disk: disk})
		data, _ := random(1, 100)
		for i := range 2 {
			_, err := s.Receive(t.Context(), blob.UploadID{byte(i)}, 0, iotest.OneByteReader(bytes.NewReader(data)))
			if err != nil || disk.asked != i+1 {
				t.Errorf("after %d s the disk was asked %d times, %v", i, disk.asked, err)
			}
			time.Sleep(time.Second)
		}
	})
}
