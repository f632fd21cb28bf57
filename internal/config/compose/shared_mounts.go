package compose

import (
	"io/fs"
	"maps"
	"path"
	"slices"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"

	"kontiki/fsm"
)

// SharedID returns a value for fsm.Mount.Shared that depends only on key.
func SharedID(key string) string { return fsm.ChildID(strings.Repeat("0", 26), key) }

// treeMount is a service's mount of a file or folder of the source.
type treeMount struct {
	*service
	index int // in compose.Mounts
}

func (t treeMount) mount() *fsm.Mount { return &t.compose.Mounts[t.index] }

// canShare reports whether the service can use the same copy of source files as others.
func (s *service) canShare() bool { return s.compose.ExactFiles && s.spec.Replicas != fsm.ReplicasAll }

// treeMounts returns the mounts from the source, by source path. It omits jobs, whose runs have their own copies.
func (c *converter) treeMounts() map[string][]treeMount {
	all := map[string][]treeMount{}
	for _, s := range c.services {
		for i, m := range s.compose.Mounts {
			if m.Type == fsm.MountTree && !s.isJob() {
				all[m.Source] = append(all[m.Source], treeMount{s, i})
			}
		}
	}
	return all
}

// shareMounts makes the services that mount the same path of the source use one copy, if any of them may write to it. The caller
// of Load replaces each ID with one that also depends on the content.
func (c *converter) shareMounts() {
	c.mountInnerFolders()
	all := c.treeMounts()
	for _, source := range slices.Sorted(maps.Keys(all)) {
		mounts := all[source]
		if !isShared(mounts) {
			continue
		}
		for _, t := range mounts {
			if !t.canShare() {
				t.warn(t.at("volumes"), "the service has its own copy of %s, because it is global or was created by an earlier version. To share files, use a named volume", source)
			}
		}
		if mounts = slices.DeleteFunc(mounts, func(t treeMount) bool { return !t.canShare() }); !isShared(mounts) {
			continue
		}
		var names []string
		discard := !slices.ContainsFunc(mounts, func(t treeMount) bool { return !t.mount().ReadOnly && !t.mount().DiscardWrites })
		for _, t := range mounts {
			t.mount().Shared, t.mount().DiscardWrites, names = SharedID(source), discard, append(names, t.in.Name)
		}
		effect := "they run on one node, and the copy is kept until it changes in the source"
		if !discard {
			effect += ". Until then, a service that writes to it stops before its replacement starts"
		}
		c.note(mounts[0].at("volumes"), "the services %s share one copy of %s: %s", strings.Join(sortedSet(names), ", "), source, effect)
	}
}

// isShared reports whether the mounts belong to several services, and one of them is writable.
func isShared(mounts []treeMount) bool {
	return slices.ContainsFunc(mounts, func(t treeMount) bool { return t.service != mounts[0].service }) &&
		slices.ContainsFunc(mounts, func(t treeMount) bool { return !t.mount().ReadOnly })
}

// mountInnerFolders handles a folder that one service mounts, and another mounts as part of a larger one: the latter gets a
// mount of its own for that folder. Mounting a path inside a shared copy would be unsafe, because a container could replace it with
// a symbolic link. Folders of configuration are left alone, so that a proxy or a database is not tied to an application.
func (c *converter) mountInnerFolders() {
	all := c.treeMounts()
	sources := slices.Sorted(maps.Keys(all))
	for _, inner := range sources {
		users := slices.DeleteFunc(slices.Clone(all[inner]), func(t treeMount) bool {
			return !t.canShare() || t.isDatastore() || configPath.MatchString(t.mount().Target)
		})
		if info, err := fs.Stat(c.tree, inner); len(users) == 0 || err != nil || !info.IsDir() || c.hasSymlink(inner) {
			continue
		}
		var outer []treeMount
		for _, source := range sources {
			if source != inner && (source == "." || strings.HasPrefix(inner, source+"/")) {
				outer = append(outer, slices.DeleteFunc(slices.Clone(all[source]), func(t treeMount) bool { return !t.canShare() })...)
			}
		}
		if !isShared(append(users, outer...)) {
			continue
		}
		for _, t := range outer {
			m := *t.mount()
			parent := path.Clean(m.Target)
			m.Source, m.Target = inner, path.Join(parent, strings.TrimPrefix(inner, m.Source+"/"))
			covers := func(target string) bool {
				return len(path.Clean(target)) > len(parent) && strings.HasPrefix(m.Target+"/", path.Clean(target)+"/")
			}
			if !slices.ContainsFunc(t.in.Volumes, func(v types.ServiceVolumeConfig) bool { return covers(v.Target) }) && !slices.ContainsFunc(t.in.Tmpfs, covers) {
				t.compose.Mounts = append(t.compose.Mounts, m)
			}
		}
	}
}
