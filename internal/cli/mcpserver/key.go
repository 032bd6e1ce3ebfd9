package mcpserver

import (
	"cmp"
	"crypto/ed25519"
	"crypto/rand"
	"encoding/pem"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/spf13/cobra"
	"golang.org/x/crypto/ssh"

	"dominion/client"
	"dominion/internal/trust/pki"
)

const keyVariable = "DOMINION_SSH_KEY"

func addKeyFlag(cmd *cobra.Command, key *string) {
	cmd.Flags().StringVar(key, "key", "",
		"sign only with the ssh key in `FILE` (default: $"+keyVariable+", or else the key that setup has created)")
}

// locateDefaultKey returns the file of the key that setup creates for a login.
func locateDefaultKey(operator string) (string, error) {
	contexts, err := client.ContextsDir()
	return filepath.Join(contexts, "assistant_keys", operator), err
}

// chooseKey returns the file of the only key with which this process will sign.
func (a *app) chooseKey(conn *client.Conn, flag string) (key string, err error) {
	if key = cmp.Or(flag, a.Getenv(keyVariable)); key == "" && !conn.Local() {
		if key, err = locateDefaultKey(conn.Login().Operator); err != nil {
			return "", err
		}
	}
	return key, os.Setenv(keyVariable, key) // The client then searches neither ~/.ssh nor ssh-agent for other keys.
}

// createKey writes a private key without a passphrase, unless the file exists.
func createKey(path string) error {
	if _, err := os.Lstat(path); !errors.Is(err, fs.ErrNotExist) {
		return err
	}

	_, private, err := ed25519.GenerateKey(rand.Reader)
	if err != nil {
		return err
	}
	block, err := ssh.MarshalPrivateKey(private, "dominion mcp")
	if err != nil {
		return err
	}
	dir, err := pki.OpenDir(filepath.Dir(path))
	if err != nil {
		return fmt.Errorf("create the assistant's key: %w", err)
	}
	defer dir.Close() // WriteFile has synced.
	return dir.WriteFile(filepath.Base(path), pem.EncodeToMemory(block))
}
