package source

import (
	"cmp"
	"errors"
	"strings"
)

// mostHops is the maximum length of a chain of symbolic links, as in the kernel.
const mostHops = 40

// Reasons why a symbolic link cannot be resolved within its tree.
var (
	errLinkToNothing = errors.New("it is a symbolic link to a path that does not exist")
	errLinkLeadsOut  = errors.New("it is a symbolic link to a path outside the archive")
	errLinkCircle    = errors.New("its path has too many symbolic links, or a link loop")
)

// place is a file, folder or symbolic link in an in-memory tree.
type place[P any] interface {
	comparable
	up() (P, bool)              // the parent folder; false for the root
	down(name string) (P, bool) // the child with that name
	folder() bool
	target() string // the link target; "" if not a link
}

// follow resolves path relative to the folder at, following symbolic links as the kernel does but never leaving the
// tree. hops counts the links followed. On error it returns the link whose target is invalid, or the zero value if path
// itself is invalid.
func follow[P place[P]](at P, path string, hops *int) (P, error) {
	var none P
	if strings.HasPrefix(path, "/") {
		return none, errLinkLeadsOut
	}
	for part := range strings.SplitSeq(path, "/") {
		if !at.folder() {
			return none, errLinkToNothing
		}
		if part == "" || part == "." {
			continue
		}
		if part == ".." {
			above, there := at.up()
			if !there {
				return none, errLinkLeadsOut
			}
			at = above
			continue
		}
		next, there := at.down(part)
		if !there {
			return none, errLinkToNothing
		}
		if target := next.target(); target != "" {
			if *hops++; *hops > mostHops {
				return next, errLinkCircle
			}
			to, err := follow(at, target, hops)
			if err != nil {
				return cmp.Or(to, next), err
			}
			next = to
		}
		at = next
	}
	return at, nil
}
