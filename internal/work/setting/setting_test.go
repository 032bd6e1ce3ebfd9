package setting

import (
	"crypto/sha256"
	"slices"
	"strings"
	"testing"

	"dominion/blob"
	"dominion/internal/work/callargs"
)

const (
	key         = "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA ann"
	fingerprint = "SHA256:kmYcvdi2GkPeWxB6XLjrZB8JHsy2Hm8luHMFp9GMvqk"
)

// readManifest knows a tree "ab" with the files a and b, whose content is their name, and a tree "a".
func readManifest(put *callargs.PutIn) *blob.Manifest {
	if put.Manifest == "lost" {
		return nil
	}
	m := &blob.Manifest{Entries: []blob.Entry{{Path: ".", Type: blob.Dir}}}
	for _, name := range strings.Split(put.Manifest, "") {
		sum := blob.Digest(sha256.Sum256([]byte(name)))
		m.Entries = append(m.Entries, blob.Entry{Path: name, Type: blob.File, Size: 1, Digest: &sum, Mode: 0o644})
	}
	return m
}

// parse reads calls such as "file.write path=/a content=x; service.stop name=a".
func parse(calls string) (list []Setting) {
	for one := range strings.SplitSeq(calls, "; ") {
		words := strings.Fields(one)
		var fields []string
		for _, word := range words[1:] {
			name, value, _ := strings.Cut(word, "=")
			if value != "true" && value[0] != '[' {
				value = `"` + strings.ReplaceAll(value, "KEY", key) + `"`
			}
			fields = append(fields, `"`+name+`":`+value)
		}
		list = append(list, List(words[0], []byte("{"+strings.Join(fields, ",")+"}"))...)
	}
	return list
}

func TestOlderOrderUndoesOnlyTheSameItem(t *testing.T) {
	const write, copyBoth = "file.write path=/d/a content=a", "copy.put path=/d manifest=ab"
	for _, tt := range []struct {
		older, newer string
		undoes       bool
	}{
		{write, "file.write path=/d//a content=new", true},
		{write, write, false},
		{write, "file.write path=/d/ab content=new", false},
		{write, "file.write path=/d/a content=new dry_run=true", false},
		{write + " dry_run=true", "file.write path=/d/a content=new", false},
		{write, "file.append path=/d/a content=x", true},
		{write, "file.block path=/d/a content=x", true},
		{write, "file.remove path=/d recursive=true", true},
		{write, "file.link path=/d/a target=b", true},
		{write, "file.chmod path=/d/a mode=600", false},
		{write + " mode=0644", "file.chmod path=/d/a mode=600", true},
		{write + " mode=0600", "file.chmod path=/d/a mode=600", false},
		{write, "command.run argv=[]", false},
		{"file.chown path=/d/a owner=ann", "file.chown path=/d/a group=ops", false},
		{"file.remove path=/d recursive=true", write, true},
		{"file.remove path=/d recursive=true", "file.remove path=/d/a", false},
		{"file.mkdir path=/d", write, false},
		{"file.append path=/d/a content=x", write, false},
		{"file.block path=/d/a content=x", "file.block path=/d/a content=y", true},
		{"file.block path=/d/a content=x", "file.block path=/d/a content=y name=other", false},

		{copyBoth, write, false},
		{copyBoth, "file.write path=/d/b content=new", true},
		{copyBoth, "file.write path=/d/c content=new", false},
		{copyBoth + " delete=true", "file.write path=/d/c content=new", true},
		{copyBoth + ` delete=true spare=["c"]`, "file.write path=/d/c content=new", false},
		{copyBoth, "copy.put path=/d manifest=a", false},
		{copyBoth, "copy.put path=/d manifest=a delete=true", true},
		{copyBoth + " mode=source", "file.chmod path=/d/a mode=600", true},
		{copyBoth, "copy.put path=/d/a manifest=lost", true},
		{copyBoth, "copy.put path=/d/c manifest=lost", false},
		{"copy.put path=/d manifest=lost", "file.write path=/d/c content=new", true},
		{"file.chmod path=/d/a mode=644", "copy.put path=/d/a manifest=lost mode=0600", true},
		{"file.chmod path=/d/a mode=644", "copy.put path=/d manifest=lost mode=0600", true},
		{"file.chmod path=/d/a mode=644", "copy.put path=/d manifest=lost mode=source", true},
		{"file.chmod path=/d/a mode=600", "copy.put path=/d manifest=lost mode=0600", false},
		{"file.chmod path=/d/a mode=644", "copy.put path=/d manifest=lost", false},
		{"file.chown path=/d/a owner=ann", "copy.put path=/d manifest=lost owner=bob", true},
		{"file.chown path=/d/a owner=ann", "copy.put path=/d manifest=lost group=ops", false},
		{"copy.put path=/d manifest=lost group=ops", "file.chown path=/d/a group=web", true},

		{"service.start name=a", "service.stop name=a.service", true},
		{"service.start name=a", "service.disable name=a", false},
		{"service.start name=a", "service.disable name=a now=true", true},
		{"service.stop name=a", "service.restart name=a", true},
		{"service.restart name=a", "service.stop name=a", false},
		{"service.stop name=a; service.start name=a", "service.start name=a", false},
		{"service.stop name=a; service.restart name=a", "service.start name=a", false},
		{"service.restart name=a; " + write, "file.remove path=/d/a", true},

		{"user.key_add name=ann key=KEY", "user.key_remove name=ann key=" + fingerprint, true},
		{"user.key_add name=bob key=KEY", "user.key_remove name=ann key=KEY", false},
		{"user.key_remove name=ann key=KEY", "user.key_add name=ann key=KEY", true},
		{"user.key_remove name=ann key=KEY", "user.key_add name=ann key=other", false},
		{"user.remove name=ann", "user.modify name=ann shell=/bin/sh", false},
		{"user.remove name=ann", "user.add name=ann", true},
		{"user.lock name=ann", "user.password name=ann hash=x", false},
		{"user.unlock name=ann", "user.lock name=ann", true},
		{"user.modify name=ann shell=/bin/sh", "user.modify name=ann comment=x", false},
		{"user.modify name=ann comment=x", "user.modify name=ann no_comment=true", true},
		{`group.join name=ops users=["ann"]`, `group.leave name=ops users=["bob","ann"]`, true},
		{`group.leave name=ops users=["ann"]`, `group.join name=ops users=["bob"]`, false},

		{`package.install names=["a"]`, `package.remove names=["a"]`, true},
		{`package.install names=["a"]`, `package.remove names=["ab"]`, false},
		{`package.install names=["a"]`, `package.upgrade names=["a"]`, false},
		{`package.install names=["a=1"]`, `package.upgrade names=["a"]`, true},
		{`package.upgrade names=["a"]`, `package.install names=["a=1"]`, false},
		{"sysctl.set name=vm.a value=1", "sysctl.set name=vm/a value=2", true},
		{"sysctl.set name=vm.a value=1", "sysctl.set name=vm.b value=2", false},
		{"mount.mount path=/d", "mount.umount path=/d/", true},
		{"mount.mount path=/d", "mount.fstab_remove path=/d", false},
		{"mount.fstab_add path=/d source=a type=xfs", "mount.fstab_remove path=/d", true},
	} {
		if got := NewOlder(parse(tt.older), readManifest).Undoes(parse(tt.newer)); got != tt.undoes {
			t.Errorf("%q undoes %q: %t; want %t", tt.older, tt.newer, got, tt.undoes)
		}
	}
}

func TestAttachedManifestCountsUntilDigestsAreHidden(t *testing.T) {
	newer := List("copy.put", []byte(`{"path":"/d","manifest":"sha256:00","manifest_size":200}`))
	read := func(*callargs.PutIn) []byte {
		text, err := readManifest(&callargs.PutIn{Manifest: "ab"}).Append(nil)
		if err != nil {
			t.Fatal(err)
		}
		return text
	}
	emptyCache := func(*callargs.PutIn) *blob.Manifest { return nil }
	isUndoneBy := func(older string) bool { return NewOlder(parse(older), emptyCache).Undoes(newer) }

	AttachManifests(newer, read)
	if isUndoneBy("file.write path=/d/a content=a") || isUndoneBy("file.write path=/d/c content=c") {
		t.Error("the same content, or another file, undoes the copy")
	}
	if !isUndoneBy("file.write path=/d/a content=old") {
		t.Error("other content does not undo the copy")
	}

	HideDigests(newer, "job")
	AttachManifests(newer, read)
	if newer[0].Manifest != nil {
		t.Errorf("hidden settings have the manifest %s", newer[0].Manifest)
	}
}

func TestManifestsOfOneJobShareALimit(t *testing.T) {
	var list []Setting
	for _, size := range []int64{-1, maxAttached + 1, maxAttached - 1, 2, 1} {
		list = append(list, Setting{Value: byManifest + "a", Copy: &callargs.PutIn{Manifest: "a", ManifestSize: size}})
	}
	for range 2 {
		AttachManifests(list, func(put *callargs.PutIn) []byte { return make([]byte, put.ManifestSize) })
	}

	var got []int
	for _, s := range list {
		got = append(got, len(s.Manifest))
	}
	if want := []int{0, 0, maxAttached - 1, 0, 1}; !slices.Equal(got, want) {
		t.Errorf("the attached manifests have %v bytes; want %v", got, want)
	}
}

func FuzzOrderNeverUndoesItself(f *testing.F) {
	f.Add("file.write", `{"path":"/a","content":{"base64":"eA=="},"mode":"644"}`)
	f.Add("copy.put", `{"path":"/a","manifest":"ab","delete":true,"spare":["["]}`)
	f.Add("user.key_add", `{"name":"a","key":"x"}`)
	f.Fuzz(func(t *testing.T, method, args string) {
		list := List(method, []byte(args))
		if NewOlder(list, readManifest).Undoes(list) {
			t.Errorf("%s %s undoes itself", method, args)
		}
	})
}
