package fsm

// overlay holds the objects that an entry has written so far, with nil for the objects that it removed. Reading them from
// the transaction instead would make memdb clone its tree, and the next write would then have to copy the whole path through
// the tree again.
type overlay map[objectKey]any

type objectKey struct{ table, id string }

// object returns an object as the current log entry wrote it, and reports whether the entry changed the object.
func (o overlay) object(tbl string, id any) (any, bool) {
	name, _ := id.(string)
	raw, ok := o[objectKey{tbl, name}]
	return raw, ok
}

// put records an object or its removal. Tombstones are never looked up, so they are skipped.
func (o overlay) put(tbl string, object any, gone bool) {
	id, ok := idOf(object)
	if gone {
		object = nil
	}
	if ok {
		o[objectKey{tbl, id}] = object
	}
}

// idOf returns an object's lookup key, or false for types that are never looked up.
func idOf(o any) (string, bool) {
	switch o := o.(type) {
	case *Cluster:
		return "cluster", true
	case *Project:
		return o.Name, true
	case *Deployment:
		return o.ID, true
	case *Node:
		return o.ID, true
	case *RemovedNode:
		return o.ID, true
	case *Token:
		return o.ID, true
	case *JoinToken:
		return o.ID, true
	case *Blob:
		return o.Digest, true
	case *Repair:
		return o.ID, true
	case *Mirrored:
		return "mirror", true
	case *NetworkState:
		return "network", true
	case *Credential:
		return o.Name, true
	case *Certificate:
		return o.Name, true
	case *User:
		return o.Name, true
	case *Alert:
		return o.ID, true
	case *Silence:
		return silenceID(o.Kind, o.Object), true
	case *Channel:
		return o.Name, true
	case *Notice:
		return o.ID, true
	case *VolumeSnapshot:
		return snapshotID(o.Project, o.Number), true
	case *Lease:
		return o.Node, true
	case *TrashEntry:
		return o.ID, true
	case *DatabaseGroup:
		return o.Key(), true
	case *Job:
		return o.Key(), true
	case *Backup:
		return o.ID, true
	}
	return "", false
}
