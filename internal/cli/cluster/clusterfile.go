package cluster

import (
	"context"
	"fmt"
	"io"
	"os"

	"github.com/spf13/cobra"

	"dominion/api/apipb"
	"dominion/client"
	"dominion/internal/cli"
	"dominion/internal/wire/cluster"
)

func (a *app) clusterImportCmd() *cobra.Command {
	var (
		opt client.ImportOptions
		key string
	)
	cmd := &cobra.Command{
		Use: "import FILE", Short: "Import a Ganeti config.data",
		Long: `Import reads the cluster data from a config.data of Ganeti 3.0; - is standard
input. Its nodes keep their addresses and roles, whether or not they are
enrolled. Enrolled machines that are not in the file are added as nodes. Serial
numbers continue from the file's serial.

--key imports an HMAC key, such as Ganeti's hmac.key, so that existing clients
keep working. The whole file is the key, including a final newline.

If the overlord already has a cluster, add --replace. A candidate that holds a
cluster with a different UUID refuses the new data. Its error names the file
that you must remove on that candidate.`,
		Example: `  # Import a cluster with its key
  dominion cluster import config.data --key hmac.key
  # Restore an export
  dominion cluster import --replace backup.data`,
		Args: cli.Args(1, 1, "a file"),
	}
	cmd.Flags().BoolVar(&opt.Replace, "replace", false, "replace the existing cluster")
	cmd.Flags().StringVar(&key, "key", "", "`FILE` with the HMAC key")
	cmd.RunE = a.WithConn(func(ctx context.Context, conn *client.Conn, words []string) error {
		config, err := a.readConfig(words[0])
		if err != nil {
			return err
		}
		if key != "" {
			if opt.Key, err = readClusterKey(key); err != nil {
				return err
			}
		}
		v, err := conn.ImportCluster(ctx, config, opt)
		if err != nil {
			return err
		}
		return a.clusterChanged(&apipb.ClusterChanged{Serial: v.Serial, Changed: v.Changed, Note: v.Note})
	})
	return cmd
}

// readConfig reads a cluster configuration from a file, or from standard input for "-".
func (a *app) readConfig(path string) ([]byte, error) {
	f := a.Stdin
	if path != "-" {
		var err error
		if f, err = os.Open(path); err != nil {
			return nil, fmt.Errorf("read the configuration: %w", err)
		}
		defer f.Close()
	}
	b, err := io.ReadAll(io.LimitReader(f, cluster.MaxDocument+1))
	if err != nil {
		return nil, fmt.Errorf("read the configuration: %w", err)
	}
	if len(b) > cluster.MaxDocument {
		return nil, fmt.Errorf("read the configuration: %s is larger than %d bytes", path, cluster.MaxDocument)
	}
	return b, nil
}

// readClusterKey reads a new key for the cluster and checks its size.
func readClusterKey(path string) ([]byte, error) {
	key, err := readKey(path)
	switch {
	case err != nil:
		return nil, err
	case len(key) == 0:
		return nil, fmt.Errorf("read the key: %s is empty", path)
	case len(key) > cluster.MaxKey:
		return nil, fmt.Errorf("read the key: %s is larger than %d bytes", path, cluster.MaxKey)
	}
	return key, nil
}

func (a *app) clusterExportCmd() *cobra.Command {
	return &cobra.Command{
		Use: "export", Short: "Print the cluster data as a Ganeti config.data",
		Long: `Export prints the current version in a form that Ganeti's daemon can serve. The
output includes DRBD secrets and private OS parameters, so protect it like the
HMAC key. You need the right cluster.export, and the audit log records each
export.`,
		Example: `  # Save the cluster data
  dominion cluster export > config.data`,
		Args: cli.Args(0, 0, "nothing"),
		RunE: a.WithConn(func(ctx context.Context, conn *client.Conn, _ []string) error {
			config, _, err := conn.ExportCluster(ctx)
			if err != nil {
				return err
			}
			return a.Write(append(config, '\n'))
		}),
	}
}

func (a *app) clusterKeyCmd() *cobra.Command {
	return cli.ParentCommand("key", "Show or change the HMAC key",
		`The HMAC key signs queries and answers, so candidates and clients need it.
Anyone who has the key and can take a candidate's address can forge answers.`,
		`  # Save the key
  (umask 077; dominion cluster key show > hmac.key)
  # Replace it
  dominion cluster key rotate`,
		a.clusterKeyShowCmd(), a.clusterKeyRotateCmd())
}

func (a *app) clusterKeyShowCmd() *cobra.Command {
	return &cobra.Command{
		Use: "show", Short: "Print the key",
		Long: `Show prints the exact bytes of the key, regardless of --output. dominion confd
query and Ganeti's programs read the key from a file with these bytes. You need
the right cluster.key.show, and the audit log records each use of this command.`,
		Example: `  # Save the key in a private file
  (umask 077; dominion cluster key show > hmac.key)`,
		Args: cli.Args(0, 0, "nothing"),
		RunE: a.WithConn(func(ctx context.Context, conn *client.Conn, _ []string) error {
			key, err := conn.ClusterKey(ctx)
			if err != nil {
				return err
			}
			return a.Write(key)
		}),
	}
}

func (a *app) clusterKeyRotateCmd() *cobra.Command {
	var file string
	cmd := &cobra.Command{
		Use: "rotate", Short: "Replace the key",
		Long: `Rotate sends the candidates a new key, which all clients need from then on. A
candidate that is offline uses the old key until it reconnects. You need the
right cluster.key.rotate.`,
		Example: `  # Use a new random key
  dominion cluster key rotate
  # Use Ganeti's key
  dominion cluster key rotate --key /var/lib/ganeti/hmac.key`,
		Args: cli.Args(0, 0, "flags only"),
	}
	cmd.Flags().StringVar(&file, "key", "", "`FILE` with the new key (default: a random key)")
	cmd.RunE = a.changing(func(ctx context.Context, conn *client.Conn, _ []string) (*apipb.ClusterChanged, error) {
		req := &apipb.ClusterRotateKeyRequest{}
		if file != "" {
			var err error
			if req.Key, err = readClusterKey(file); err != nil {
				return nil, err
			}
		}
		return conn.Cluster.RotateKey(ctx, req)
	})
	return cmd
}
