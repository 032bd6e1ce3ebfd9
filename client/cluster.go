package client

import (
	"bytes"
	"compress/gzip"
	"context"
	"fmt"
	"io"

	"dominion/api/apipb"
	"dominion/call"
)

// maxClusterFile limits the size of an imported or exported configuration, in bytes.
const maxClusterFile = 64 << 20

// ImportOptions configure ImportCluster. The zero value works.
type ImportOptions struct {
	Replace bool   // overwrite an existing cluster
	Key     []byte // confd's HMAC key, the whole file, at most 4 KiB; empty: keep the current key, or create one
}

// ClusterVersion identifies the version of the cluster data after a change.
type ClusterVersion struct {
	Serial  uint64
	Changed bool   // the change created a new version
	Note    string // readable remark, or empty
}

// ImportCluster imports a Ganeti config.data as the cluster data. If a cluster exists and opt.Replace is
// not set, the error has the code Conflict.
func (c *Conn) ImportCluster(ctx context.Context, config []byte, opt ImportOptions) (ClusterVersion, error) {
	if len(config) > maxClusterFile {
		return ClusterVersion{}, call.Errorf(call.Invalid,
			"the configuration has %d bytes; at most %d are allowed", len(config), maxClusterFile)
	}
	var b bytes.Buffer
	z := gzip.NewWriter(&b)
	if _, err := z.Write(config); err != nil {
		return ClusterVersion{}, fmt.Errorf("compress the configuration: %w", err)
	}
	if err := z.Close(); err != nil {
		return ClusterVersion{}, fmt.Errorf("compress the configuration: %w", err)
	}
	m, err := c.Cluster.Import(ctx, &apipb.ClusterImportRequest{Data: b.Bytes(), Replace: opt.Replace, Key: opt.Key})
	if err != nil {
		return ClusterVersion{}, fmt.Errorf("import the cluster: %w", err)
	}
	return ClusterVersion{Serial: m.GetSerial(), Changed: m.GetChanged(), Note: m.GetNote()}, nil
}

// ExportCluster returns the cluster data as a Ganeti config.data, including DRBD secrets, and its serial.
func (c *Conn) ExportCluster(ctx context.Context) (config []byte, serial uint64, err error) {
	resp, err := c.Cluster.Export(ctx, &apipb.ClusterExportRequest{})
	if err != nil {
		return nil, 0, fmt.Errorf("export the cluster: %w", err)
	}
	z, err := gzip.NewReader(bytes.NewReader(resp.GetData()))
	if err != nil {
		return nil, 0, fmt.Errorf("unpack the configuration: %w", err)
	}
	config, err = io.ReadAll(io.LimitReader(z, maxClusterFile+1))
	if err != nil {
		return nil, 0, fmt.Errorf("unpack the configuration: %w", err)
	}
	if len(config) > maxClusterFile {
		return nil, 0, call.Errorf(call.Internal, "the overlord sent a configuration of more than %d bytes", maxClusterFile)
	}
	return config, resp.GetSerial(), nil
}

// ClusterKey returns confd's HMAC key; do not trim it. Anyone with the key can query and forge answers.
func (c *Conn) ClusterKey(ctx context.Context) ([]byte, error) {
	resp, err := c.Cluster.ShowKey(ctx, &apipb.ClusterShowKeyRequest{})
	if err != nil {
		return nil, fmt.Errorf("get the cluster key: %w", err)
	}
	return resp.GetKey(), nil
}
