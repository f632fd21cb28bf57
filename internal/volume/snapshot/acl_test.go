package snapshot

import (
	"archive/tar"
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"kontiki/errs"
	"kontiki/internal/base/testtier"
)

// describeACL returns the tag, ID and permissions of each entry in an attribute's value.
func describeACL(value string) string {
	var entries []string
	for b := []byte(value[min(4, len(value)):]); len(b) > 0; b = b[8:] {
		entries = append(entries, fmt.Sprintf("%d:%d:%d", binary.LittleEndian.Uint16(b), int32(binary.LittleEndian.Uint32(b[4:])), binary.LittleEndian.Uint16(b[2:])))
	}
	return strings.Join(entries, " ")
}

func TestImportKeepsOrRefusesACLs(t *testing.T) {
	testtier.Slow(t)
	const base, access = "user::rw-\ngroup::r--\nother::---\n", "SCHILY.acl.access"
	with := func(entry string) string { return base + "mask::rwx\n" + entry }
	user := func(id int) string { return fmt.Sprintf("1:-1:6 2:%d:5 4:-1:4 16:-1:7 32:-1:0", id) }
	f := newFixture(t)
	for name, c := range map[string]struct{ key, text, want, refused string }{
		"only the mode":  {access, base, "", ""},
		"numeric":        {access, with("user:4711:r-x\t#effective:r--\n"), user(4711), ""},
		"later owner":    {access, with(`user:web\040app:r-x`), user(33), ""},
		"root":           {access, with("user:root:r-x"), user(0), ""},
		"group":          {access, with("group:staff:-w-"), "1:-1:6 4:-1:4 8:50:2 16:-1:7 32:-1:0", ""},
		"bsdtar":         {access, "user::rw-,group::r--,other:---,user:alice:r-x:1001,mask:rwx", user(1001), ""},
		"unknown name":   {access, with("user:staff:r-x"), "", `numeric ID of "staff"`},
		"ambiguous name": {access, with("user:twice:r-x"), "", `numeric ID of "twice"`},
		"duplicate":      {access, with("user:0:r--,user:root:r--"), "", "more than once"},
		"no mask":        {access, base + "user:1:r--", "", "missing"},
		"large ID":       {access, with("user:4294967295:r--"), "", "not valid"},
		"permissions":    {access, with("user:1:rwq"), "", "not valid"},
		"default":        {"SCHILY.acl.default", base, "", "type of file"},
		"NFSv4":          {"SCHILY.acl.ace", "owner@:rw::allow", "", "only POSIX"},
	} {
		var archive bytes.Buffer
		w := tar.NewWriter(&archive)
		must(t, w.WriteHeader(&tar.Header{Name: "file", Size: 4, PAXRecords: map[string]string{c.key: c.text}}))
		_, err := w.Write([]byte("data"))
		must(t, errors.Join(err, w.WriteHeader(&tar.Header{Name: "a", Uname: "web app", Uid: 33, Gname: "staff", Gid: 50}),
			w.WriteHeader(&tar.Header{Name: "b", Uname: "twice", Uid: 1}), w.WriteHeader(&tar.Header{Name: "c", Uname: "twice", Uid: 2}), w.Close()))
		r, err := f.importArchive(archive.Bytes())
		if c.refused != "" || err != nil {
			if errs.CodeOf(err) != errs.InvalidArchive || c.refused == "" || !strings.Contains(err.Error(), c.refused) {
				t.Errorf("%s: got %v", name, err)
			}
			continue
		}
		entries := tar.NewReader(bytes.NewReader(f.exportTar(r.Root, false)))
		_, err = entries.Next()
		must(t, err)
		h, err := entries.Next()
		must(t, err)
		var content bytes.Buffer
		_, err = content.ReadFrom(entries)
		if got := describeACL(h.PAXRecords["SCHILY.xattr."+attributeAccessACL]); got != c.want || content.String() != "data" || err != nil {
			t.Errorf("%s: the ACL is %q and the content %q: %v", name, got, &content, err)
		}
	}
}

func TestImportKeepsTheACLsOfGNUTar(t *testing.T) {
	testtier.Slow(t)
	f := newFixture(t)
	must(t, os.Mkdir(f.path("shared"), 0o750))
	f.write("shared/file", 0, random(100))
	set := func(name, attribute string, id int) {
		list, err := parseACL(fmt.Sprintf("u::rwx,g::r-x,o::---,m::rwx,u:%d:rw-,g:471100:r--", id))
		must(t, err)
		value, err := list.encode(nil)
		must(t, errors.Join(err, unix.Setxattr(f.path(name), attribute, []byte(value), 0)))
	}
	roundTrip := func(flags ...string) {
		archive, err := exec.Command("tar", append(flags, "-c", "--acls", "-f", "-", "-C", f.path(""), ".")...).Output()
		must(t, err)
		r, err := f.importArchive(archive)
		must(t, err)
		f.restore(r.Root)
	}
	set("shared", attributeDefaultACL, os.Getuid()) // tar writes the name
	set("shared/file", attributeAccessACL, 471100)
	roundTrip()
	set("shared", attributeAccessACL, 1) // a user that has a name and owns no file
	roundTrip("--xattrs")
}

// An ACL that is accepted must be one that Linux accepts: sorted, without duplicates, and with the required entries.
func FuzzACL(f *testing.F) {
	f.Add("user::rw-\nuser:web\\040app:r-x\t#effective:r--\ngroup::r--\nmask::r--\nother::---\n")
	f.Add("u::rwx,g::r,o:-,g:staff:rw-:50,g:7:x,m:rwx")
	f.Fuzz(func(t *testing.T, text string) {
		list, err := parseACL(text)
		if err != nil || len(list) == 0 {
			return
		}
		value, err := list.encode(ownerIDs{{aclUser, "web app"}: 33})
		if err != nil {
			return
		}
		var tags, last uint64
		for b := []byte(value[4:]); len(b) > 0; b = b[8:] {
			tag, id := binary.LittleEndian.Uint16(b), binary.LittleEndian.Uint32(b[4:])
			order := uint64(tag)<<32 | uint64(id)
			if named := tag == aclUser || tag == aclGroup; order <= last || named == (id == noID) || binary.LittleEndian.Uint16(b[2:]) > 7 {
				t.Fatalf("accepted %s", describeACL(value))
			}
			tags, last = tags|uint64(tag), order
		}
		if base := uint64(aclOwner | aclOwningGroup | aclOther); tags&base != base || tags != base && tags&uint64(aclMask) == 0 {
			t.Fatalf("accepted %s", describeACL(value))
		}
	})
}
