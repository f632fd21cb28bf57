package snapshot

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"kontiki/errs"
)

// The tags of POSIX ACL entries, in the order that Linux requires.
const (
	aclOwner uint16 = 1 << iota
	aclUser
	aclOwningGroup
	aclGroup
	aclMask
	aclOther
)

// noID is the ID of the entries that name no user or group.
const noID = maxUint32

// aclEntry is an entry of a POSIX ACL.
type aclEntry struct {
	tag, permissions uint16
	id               uint32
	name             string // set if the archive has only the name of the user or group
}

// acl is a POSIX access control list.
type acl []aclEntry

// aclTags maps the text of a tag to its value without and with a user or group.
var aclTags = map[string][2]uint16{
	"user": {aclOwner, aclUser}, "u": {aclOwner, aclUser}, "group": {aclOwningGroup, aclGroup}, "g": {aclOwningGroup, aclGroup},
	"mask": {aclMask}, "m": {aclMask}, "other": {aclOther}, "o": {aclOther},
}

// parseACL reads the text form of an ACL. GNU tar writes one entry per line. bsdtar and star separate entries with commas, and
// append the numeric ID to those with a name.
func parseACL(text string) (list acl, err error) {
	for line := range strings.Lines(text) {
		line, _, _ = strings.Cut(line, "#")
		for field := range strings.SplitSeq(line, ",") {
			if field = strings.TrimSpace(field); field == "" {
				continue
			}
			e, ok := parseACLEntry(field)
			if !ok {
				return nil, fmt.Errorf("the entry %q is not valid", errs.Clip(field))
			}
			list = append(list, e)
		}
	}
	var tags uint16
	for _, e := range list {
		if tags&e.tag&^(aclUser|aclGroup) != 0 {
			return nil, errDuplicateACLEntry
		}
		tags |= e.tag
	}
	required := aclOwner | aclOwningGroup | aclOther
	if tags&(aclUser|aclGroup) != 0 {
		required |= aclMask
	}
	if len(list) > 0 && tags&required != required {
		return nil, errors.New("a required entry is missing")
	}
	return list, nil
}

var (
	errDuplicateACLEntry = errors.New("an entry occurs more than once")

	aclPermissions = regexp.MustCompile(`^[-rwx]{1,3}$`)
	aclEscape      = regexp.MustCompile(`\\(\\|[0-3][0-7][0-7])`)
)

func parseACLEntry(text string) (e aclEntry, ok bool) {
	fields := strings.SplitN(text, ":", 4)
	tags := aclTags[fields[0]]
	if len(fields) == 2 && tags[1] == 0 { // "other:r--"
		fields = slices.Insert(fields, 1, "")
	}
	if len(fields) < 3 || !aclPermissions.MatchString(fields[2]) {
		return e, false
	}
	for bit, letter := range "xwr" {
		if strings.ContainsRune(fields[2], letter) {
			e.permissions |= 1 << bit
		}
	}
	if fields[1] == "" {
		e.tag, e.id = tags[0], noID
		return e, e.tag != 0 && len(fields) == 3
	}
	e.tag = tags[1]
	number := fields[1]
	if len(fields) == 4 {
		number = fields[3]
	} else if strings.Trim(number, "0123456789") != "" {
		e.name = aclEscape.ReplaceAllStringFunc(number, func(escape string) string {
			if b, err := strconv.ParseUint(escape[1:], 8, 8); err == nil {
				return string([]byte{byte(b)})
			}
			return `\`
		})
		return e, e.tag != 0
	}
	id, err := strconv.ParseUint(number, 10, 32)
	e.id = uint32(id)
	return e, e.tag != 0 && err == nil && id != noID
}

// extended reports whether an access ACL says more than the file's mode.
func (list acl) extended() bool { return len(list) > 3 }

// encode returns the ACL as the value of a system.posix_acl_* attribute. It looks up names in owners.
func (list acl) encode(owners ownerIDs) (string, error) {
	for i, e := range list {
		if e.name == "" {
			continue
		}
		id, found := owners[ownerName{e.tag, e.name}]
		if !found && e.name == "root" {
			id, found = 0, true
		}
		if !found || id == noID {
			return "", fmt.Errorf("the archive does not determine the numeric ID of %q", errs.Clip(e.name))
		}
		list[i].id = id
	}
	slices.SortFunc(list, func(a, b aclEntry) int { return cmp.Or(cmp.Compare(a.tag, b.tag), cmp.Compare(a.id, b.id)) })
	const version = 2
	value := binary.LittleEndian.AppendUint32(nil, version)
	for i, e := range list {
		if i > 0 && e.tag == list[i-1].tag && e.id == list[i-1].id {
			return "", errDuplicateACLEntry
		}
		value = binary.LittleEndian.AppendUint16(binary.LittleEndian.AppendUint16(value, e.tag), e.permissions)
		value = binary.LittleEndian.AppendUint32(value, e.id)
	}
	return string(value), nil
}

// ownerName is the name of a user (aclUser) or a group (aclGroup).
type ownerName struct {
	tag  uint16
	name string
}

// ownerIDs has the IDs of the names that own an archive's files. A name with several IDs has noID. The node's own users are
// irrelevant: the archive comes from another machine, and is read by containers.
type ownerIDs map[ownerName]uint32

// add records an owner, and reports whether its name is new.
func (o ownerIDs) add(name ownerName, id uint32) bool {
	old, found := o[name]
	if found && old != id {
		id = noID
	}
	o[name] = id
	return !found
}
