package boot

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
)

// Inherit gives a capsule's initramfs the pin and the modules of the shared one, if that file exists. Write then fails
// if a driver would lose its firmware.
func (i *Initramfs) Inherit(shared string) error {
	archive, err := readIfPresent(shared)
	if archive == nil {
		return err
	}
	for name, content := range listArchive(bytes.NewReader(archive)) {
		i.inherited = append(i.inherited, name)
		if name == pinFile {
			pin, _ := io.ReadAll(io.LimitReader(content, 1<<10)) // Write checks it.
			i.Pin = strings.TrimSpace(string(pin))
		}
	}
	if !slices.Contains(i.inherited, dhcpFile) {
		return errors.New("the shared initramfs was not built by Dominion, and may contain programs that nodes need")
	}
	return nil
}

// takeInherited adds the modules among the files of another initramfs, as far as this kernel has them.
func (c *catalog) takeInherited(ctx context.Context, files []string) {
	for _, file := range files {
		if name, _ := moduleName(file); c.files[name] != nil {
			if err := c.take(ctx, name); err != nil {
				c.warn("skipping the module %s: %v", name, err)
			}
		}
	}
}

func (i Initramfs) checkInheritedFirmware(built Built) error {
	for _, files := range built.MissingFirmware {
		for _, file := range files {
			if slices.Contains(i.inherited, "lib/firmware/"+file) {
				return fmt.Errorf("the image is missing the firmware %s, which the shared initramfs contains", file)
			}
		}
	}
	return nil
}
