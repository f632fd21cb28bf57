package snapshot

import (
	"archive/tar"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"kontiki/errs"
	"kontiki/internal/volume"
)

const (
	attributeAccessACL  = "system.posix_acl_access"
	attributeDefaultACL = "system.posix_acl_default"

	aclEntryCost = 64
)

// aclAttributes maps the PAX records of "tar --acls" to extended attributes.
var aclAttributes = map[string]string{"SCHILY.acl.access": attributeAccessACL, "SCHILY.acl.default": attributeDefaultACL}

// pendingACLs are the ACLs of an entry. They are added at the end of the import, because a later entry may provide the ID for a name.
type pendingACLs struct {
	header *tar.Header    // as it was recorded
	lists  map[string]acl // by attribute
}

// addACLs validates the ACLs of the entry from, which has just been recorded as h, and remembers them and the entry's owners.
func (im *importer) addACLs(from, h *tar.Header, record int) error {
	for name, id := range map[ownerName]int{{aclUser, from.Uname}: h.Uid, {aclGroup, from.Gname}: h.Gid} {
		if im.owners.add(name, uint32(id)) {
			im.memory += entryCost + int64(len(name.name))
		}
	}
	delete(im.acls, record) // a directory may occur again
	if h.Typeflag == tar.TypeLink {
		return nil // it shares its target's ACL
	}
	binary, err := volume.XattrsOf(h)
	if err != nil {
		return err
	}
	lists := map[string]acl{}
	for key, text := range from.PAXRecords {
		if !strings.HasPrefix(key, "SCHILY.acl.") || text == "" {
			continue
		}
		attribute := aclAttributes[key]
		if attribute == "" {
			return fmt.Errorf("has an ACL of the unsupported type %q; only POSIX ACLs can be imported", errs.Clip(key))
		}
		if binary[attribute] != "" { // from --xattrs, with numeric IDs
			continue
		}
		if len(text) > maxAttribute {
			return errors.New("has an ACL that is too large")
		}
		list, err := parseACL(text)
		switch {
		case err != nil:
			return fmt.Errorf("has an invalid ACL: %w", err)
		case len(list) == 0 || attribute == attributeAccessACL && !list.extended():
		case h.Typeflag == tar.TypeSymlink || attribute == attributeDefaultACL && h.Typeflag != tar.TypeDir:
			return errors.New("has an ACL that this type of file cannot have")
		case 8*len(list) >= maxAttribute:
			return errors.New("has an ACL that is too large")
		default:
			lists[attribute] = list
			im.memory += 4*entryCost + aclEntryCost*int64(len(list)) + int64(len(text))
		}
	}
	if len(lists) > 0 {
		im.acls[record] = pendingACLs{h, lists}
	}
	return nil
}

// resolveACLs adds the pending ACLs to their entries.
func (im *importer) resolveACLs() error {
	for _, record := range slices.Sorted(maps.Keys(im.acls)) {
		h := im.acls[record].header
		runs := im.records[record][len(appendHeader([]byte{recordEntry}, h)):]
		for attribute, list := range im.acls[record].lists {
			value, err := list.encode(im.owners)
			if err != nil {
				return errs.New(errs.InvalidArchive, "cannot import the ACL of %q: %w", errs.Clip("."+strings.TrimPrefix(h.Name, im.volume)), err).
					WithHint("create the archive with --xattrs, which stores ACLs with numeric IDs: tar -c --acls --xattrs -C <directory> .")
			}
			volume.AddXattr(h.PAXRecords, attribute, value)
		}
		im.records[record] = append(appendHeader([]byte{recordEntry}, h), runs...)
	}
	return nil
}
