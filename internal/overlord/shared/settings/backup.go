package settings

import (
	"cmp"
	"fmt"
	"path/filepath"
	"strings"

	"dominion/internal/text/config"
)

// BackupConfig is the key backup of overlord.yaml.
type BackupConfig struct {
	// Absolute path of the directory for the backup archives.
	// Default: `/var/backups/dominion`. Example: `/mnt/backup/dominion`.
	Dir string `yaml:"dir"`
	// Number of archives to keep.
	// Default: `7`. Example: `30`.
	Keep int `yaml:"keep"`
	// Encrypt every archive for these recipients: age or ssh public keys, or files with such keys.
	// Default: none. Example: `[/etc/dominion/backup.pub]`.
	ToKeys []config.Phrase `yaml:"to_keys"`
	// Include the capsules (the images for network boot) in the archives.
	// Default: `false`. Example: `true`.
	Capsules bool `yaml:"capsules"`
}

// WithDefaults validates c and returns it with the defaults filled in.
func (c BackupConfig) WithDefaults() (BackupConfig, error) {
	c.Dir, c.Keep = cmp.Or(c.Dir, "/var/backups/dominion"), cmp.Or(c.Keep, 7)
	switch {
	case !filepath.IsAbs(c.Dir):
		return c, fmt.Errorf("backup: dir: %q is not an absolute path", c.Dir)
	case c.Keep < 0:
		return c, fmt.Errorf("backup: keep: %d is too small (the minimum is 1)", c.Keep)
	}
	return c, nil
}

// ListKeys returns the keys and files of ToKeys. An entry may list several, unless it is an ssh key, which has spaces.
func (c BackupConfig) ListKeys() (keys []string) {
	for _, entry := range c.ToKeys {
		if text := string(entry); strings.Contains(text, " AAAA") {
			keys = append(keys, text)
		} else {
			keys = append(keys, strings.Fields(strings.ReplaceAll(text, ",", " "))...)
		}
	}
	return keys
}
