//go:build !linux

package rootfs

import "errors"

func mknodat(int, string, uint32, uint64) error {
	return errors.New("devices and pipes can only be unpacked on Linux")
}
