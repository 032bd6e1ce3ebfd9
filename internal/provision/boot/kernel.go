package boot

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"path"
	"slices"
	"strings"
)

// ErrKernel is wrapped by every error about a file that is no usable kernel.
var ErrKernel = errors.New("not a Linux kernel")

// Kernel returns the kernel image of a version. Distributions name the file in many ways, so the version
// inside the file decides.
func (r Root) Kernel(ctx context.Context, version string) ([]byte, error) {
	names, err := r.kernelNames(version)
	if err != nil {
		return nil, fmt.Errorf("find the kernel: %w", err)
	}
	var refused []string
	for _, name := range names {
		host, err := r.file(name)
		if isMissing(err) {
			continue
		}
		var image []byte
		if err == nil {
			image, err = ReadKernel(ctx, host, version)
		}
		if err == nil {
			return image, nil
		}
		if err := context.Cause(ctx); err != nil {
			return nil, err
		}
		refused = append(refused, "; "+err.Error())
	}
	return nil, fmt.Errorf("find the kernel: %s contains the modules of %s, but no kernel image in boot/ or next to "+
		"the modules%s; specify the image with --kernel FILE",
		r, version, strings.Join(refused, ""))
}

// kernelNames lists the files that may hold a kernel, the likeliest first.
func (r Root) kernelNames(version string) ([]string, error) {
	stems := []string{"vmlinuz", "Image", "bzImage", "vmlinux", "kernel"}
	var names []string
	for _, stem := range stems[:3] {
		names = append(names, "/boot/"+stem+"-"+version, path.Join(modulesDir, version, stem))
	}
	entries, err := r.list("/boot")
	for _, e := range entries {
		name := "/boot/" + e.Name()
		if slices.ContainsFunc(stems, func(s string) bool { return strings.HasPrefix(e.Name(), s) }) && !slices.Contains(names, name) {
			names = append(names, name)
		}
	}
	return names, err
}

// ReadKernel reads a kernel image and checks that it has a version.
func ReadKernel(ctx context.Context, name, version string) ([]byte, error) {
	image, err := readLimited(name)
	if err != nil {
		return nil, err
	}
	has, err := kernelVersion(ctx, image)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", name, err)
	}
	if has != version {
		return nil, fmt.Errorf("%s is kernel %s, not %s", name, has, version)
	}
	return image, nil
}

// kernelVersion returns what uname -r prints under a kernel. It reads x86's bzImage, and other images if
// they are plain, compressed with gzip, or wrapped for EFI (zboot). Errors wrap ErrKernel.
func kernelVersion(ctx context.Context, image []byte) (string, error) {
	if len(image) > bzHeaderEnd && string(image[bzMagic:bzMagic+4]) == "HdrS" {
		return bzImageVersion(image)
	}
	suffix, payload := "", image
	if at := bytes.Index(image, []byte("MZ\x00\x00zimg")); at >= 0 {
		suffix, payload = zbootPayload(image[at:])
	} else if bytes.HasPrefix(image, []byte("\x1f\x8b")) {
		suffix = ".gz"
	}
	plain, err := decompress(ctx, suffix, payload)
	if err != nil && suffix != ".zst" { // zstd complains about the size that the kernel's build appends
		return "", fmt.Errorf("%w: %v", ErrKernel, err)
	}
	for found := true; found; {
		_, plain, found = bytes.Cut(plain, []byte("Linux version "))
		if version := leadingVersion(plain); version != "" {
			return version, nil
		}
	}
	return "", fmt.Errorf("%w: the file contains no kernel version", ErrKernel)
}

// Offsets in the header of a bzImage (kernel documentation, arch/x86/boot).
const (
	bzSetupSectors = 0x1f1
	bzSystemSize   = 0x1f4 // in units of 16 bytes
	bzMagic        = 0x202
	bzVersion      = 0x20e // the offset of the text, less one sector
	bzHeaderEnd    = 0x210
	bzSector       = 512
)

func bzImageVersion(image []byte) (string, error) {
	size := (int64(image[bzSetupSectors])+1)*bzSector + (int64(binary.LittleEndian.Uint32(image[bzSystemSize:]))-1)*16
	if int64(len(image)) < size {
		return "", fmt.Errorf("%w: the file is truncated after %d of %d bytes", ErrKernel, len(image), size)
	}
	at := int(binary.LittleEndian.Uint16(image[bzVersion:])) + bzSector
	if version := leadingVersion(image[min(at, len(image)):]); version != "" {
		return version, nil
	}
	return "", fmt.Errorf("%w: the file contains no kernel version", ErrKernel)
}

// zbootPayload returns the compressed kernel in an EFI zboot image, and the suffix of its compression.
func zbootPayload(image []byte) (suffix string, payload []byte) {
	if len(image) < 28 {
		return "", nil
	}
	from := int64(binary.LittleEndian.Uint32(image[8:]))
	to := from + int64(binary.LittleEndian.Uint32(image[12:]))
	if to > int64(len(image)) {
		return "", nil
	}
	return map[string]string{"gz": ".gz", "zs": ".zst", "xz": ".xz"}[string(image[24:26])], image[from:to]
}

// leadingVersion returns the first word of b if that is a kernel version.
func leadingVersion(b []byte) string {
	b = b[:min(len(b), 256)]
	if end := bytes.IndexAny(b, " \x00\n"); end >= 0 {
		b = b[:end]
	}
	if !isVersion(string(b)) || b[0] < '0' || b[0] > '9' {
		return ""
	}
	return string(b)
}
