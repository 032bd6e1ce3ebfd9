package confddata

import (
	"bytes"
	"compress/gzip"
	"context"
	"fmt"
	"io"
	"time"

	"dominion/api/apipb"
	"dominion/api/auditpb"
	"dominion/call"
	"dominion/internal/trust/policy"
	"dominion/internal/wire/cluster"
)

// Instances implements ClusterServiceHandler.
func (k *Keeper) Instances(_ context.Context, r *apipb.ClusterInstancesRequest) (*apipb.ClusterInstancesResponse, error) {
	v := k.current()
	if v == nil {
		return nil, errNoCluster()
	}
	list := v.doc.Instances
	if r.Name != "" {
		one, err := v.doc.Instance(r.Name)
		if err != nil {
			return nil, err
		}
		list = func() []cluster.Instance { return []cluster.Instance{one} }
	}
	out := &apipb.ClusterInstancesResponse{Serial: v.serial}
	for _, i := range list() {
		pb := &apipb.ClusterInstance{Name: i.Name, Uuid: i.UUID, Primary: i.Primary, Secondary: i.Secondary, State: i.State, Disks: i.Disks, Serial: i.Serial}
		for _, n := range i.NICs {
			pb.Nics = append(pb.Nics, &apipb.ClusterNIC{Ip: n.IP, Link: n.Link})
		}
		out.Instances = append(out.Instances, pb)
	}
	return out, nil
}

func instanceChange(r *apipb.ClusterInstanceRequest) cluster.InstanceChange {
	c := cluster.InstanceChange{Primary: r.Primary, Secondary: r.Secondary, State: r.State}
	if r.SetNics {
		nics := make([]cluster.NIC, len(r.Nics))
		for i, n := range r.Nics {
			nics[i] = cluster.NIC{IP: n.GetIp(), Link: n.GetLink()}
		}
		c.NICs = &nics
	}
	if r.SetDisks {
		c.Disks = &r.Disks
	}
	return c
}

// AddInstance implements ClusterServiceHandler.
func (k *Keeper) AddInstance(ctx context.Context, r *apipb.ClusterInstanceRequest) (*apipb.ClusterChanged, error) {
	return k.edit(ctx, false, r.Name, "instance added: "+r.Name, cluster.AddInstance(r.Name, instanceChange(r)))
}

// SetInstance implements ClusterServiceHandler.
func (k *Keeper) SetInstance(ctx context.Context, r *apipb.ClusterInstanceRequest) (*apipb.ClusterChanged, error) {
	return k.edit(ctx, false, r.Name, "instance changed: "+r.Name, cluster.SetInstance(r.Name, instanceChange(r)))
}

// RemoveInstance implements ClusterServiceHandler.
func (k *Keeper) RemoveInstance(ctx context.Context, r *apipb.ClusterRemoveInstanceRequest) (*apipb.ClusterChanged, error) {
	return k.edit(ctx, false, r.Name, "instance removed: "+r.Name, cluster.RemoveInstance(r.Name))
}

// unzip decompresses a file that a client sent, within the size limits.
func unzip(packed []byte) ([]byte, error) {
	if len(packed) > cluster.MaxPacked {
		return nil, call.Errorf(call.Invalid, "the compressed file is too large: %d bytes (the limit is %d)",
			len(packed), cluster.MaxPacked)
	}
	z, err := gzip.NewReader(bytes.NewReader(packed))
	if err != nil {
		return nil, call.Errorf(call.Invalid, "the file is not compressed: %v", err)
	}
	b, err := io.ReadAll(io.LimitReader(z, cluster.MaxDocument+1))
	if err != nil {
		return nil, call.Errorf(call.Invalid, "unpack the file: %v", err)
	}
	if len(b) > cluster.MaxDocument {
		return nil, call.Errorf(call.Invalid, "the file is larger than the limit of %d bytes", cluster.MaxDocument)
	}
	return b, nil
}

// Import implements ClusterServiceHandler. The new serial exceeds both the file's and the stored one, so
// that no client sees it decrease.
func (k *Keeper) Import(ctx context.Context, r *apipb.ClusterImportRequest) (*apipb.ClusterChanged, error) {
	c, err := k.access.Admit(ctx, policy.ClusterImport, "cluster")
	if err != nil {
		return nil, err
	}
	key, err := clusterKey(r.Key)
	if err != nil {
		return nil, err
	}
	if key != nil { // an import must not bypass the right to change the key
		if _, err := k.access.Admit(ctx, policy.ClusterImportKey, "cluster"); err != nil {
			return nil, err
		}
	}
	data, err := unzip(r.Data)
	if err != nil {
		return nil, err
	}
	doc, err := cluster.Parse(data)
	if err != nil {
		return nil, call.Errorf(call.Invalid, "%v", err)
	}
	note := ""
	out, err := k.applyPB(ctx, change{
		actor: c.Actor(), action: policy.ClusterImport.Name, subject: doc.Name(), key: key, mend: r.Replace,
		detail: fmt.Sprintf("cluster %s, %d nodes, serial %d in the file", doc.UUID(), len(doc.Nodes()), doc.Serial()),
		make: func(v *version) (*cluster.Document, error) {
			if v != nil && !r.Replace {
				return nil, call.Errorf(call.Conflict, "cluster %q already exists with serial %d; to replace it: "+
					"dominion cluster import --replace FILE", v.doc.Name(), v.serial)
			}
			if v != nil && v.doc.UUID() != doc.UUID() {
				note = "the file belongs to a different cluster: candidates that still have the old cluster's data " +
					"will reject it, and report which file to remove"
			}
			return doc.Apply(time.Now(), k.inventory(), cluster.Raise(k.newest))
		},
	})
	if err != nil {
		return nil, err
	}
	if note != "" {
		out.Note = note
	}
	return out, nil
}

// Export implements ClusterServiceHandler.
func (k *Keeper) Export(ctx context.Context, _ *apipb.ClusterExportRequest) (*apipb.ClusterExportResponse, error) {
	c, err := k.access.Admit(ctx, policy.ClusterExport, "cluster")
	if err != nil {
		return nil, err
	}
	v := k.current()
	if v == nil {
		return nil, errNoCluster()
	}
	r := &auditpb.Record{Actor: c.Actor(), Action: policy.ClusterExport.Name, Subject: v.doc.Name(), Detail: fmt.Sprintf("serial %d", v.serial)}
	if err := k.Storage.Record(ctx, r); err != nil {
		return nil, err
	}
	return &apipb.ClusterExportResponse{Data: v.data, Serial: v.serial}, nil
}

// clusterKey validates and copies a key that the operator supplied. It returns nil if there is none.
func clusterKey(key []byte) ([]byte, error) {
	if len(key) > cluster.MaxKey {
		return nil, call.Errorf(call.Invalid, "the key is too long: %d bytes (the limit is %d)",
			len(key), cluster.MaxKey)
	}
	if len(key) == 0 {
		return nil, nil
	}
	return bytes.Clone(key), nil
}

// ShowKey implements ClusterServiceHandler. It writes the audit record before it reveals the key.
func (k *Keeper) ShowKey(ctx context.Context, _ *apipb.ClusterShowKeyRequest) (*apipb.ClusterKeyResponse, error) {
	c, err := k.access.Admit(ctx, policy.ClusterKeyShow, "cluster")
	if err != nil {
		return nil, err
	}
	v := k.current()
	switch {
	case v == nil:
		return nil, errNoCluster()
	case len(v.key) == 0:
		return nil, call.Errorf(call.NotFound, "the cluster has no key yet; it is created when the first candidate "+
			"is added")
	}
	if err := k.Storage.Record(ctx, &auditpb.Record{Actor: c.Actor(), Action: policy.ClusterKeyShow.Name, Subject: v.doc.Name()}); err != nil {
		return nil, err
	}
	return &apipb.ClusterKeyResponse{Key: v.key}, nil
}

// RotateKey implements ClusterServiceHandler. Only the document's serial changes; candidates get the new
// key with the new version.
func (k *Keeper) RotateKey(ctx context.Context, r *apipb.ClusterRotateKeyRequest) (*apipb.ClusterChanged, error) {
	c, err := k.access.Admit(ctx, policy.ClusterKeyRotate, "cluster")
	if err != nil {
		return nil, err
	}
	key, err := clusterKey(r.Key)
	if err != nil {
		return nil, err
	}
	detail := "a key that was given"
	if key == nil {
		key, detail = newClusterKey(), "a new key"
	}
	return k.applyPB(ctx, change{
		actor: c.Actor(), action: policy.ClusterKeyRotate.Name, subject: "cluster", detail: detail, key: key,
		make: func(v *version) (*cluster.Document, error) {
			if v == nil {
				return nil, errNoCluster()
			}
			return v.doc.Apply(time.Now(), cluster.Raise(0))
		},
	})
}
