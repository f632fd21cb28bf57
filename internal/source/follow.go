package source

import (
	"cmp"
	"errors"
	"strings"
)

// mostHops is how many links may lead to each other, as in the kernel.
const mostHops = 40

// Why a symbolic link leads to nothing in its tree.
var (
	errLinkToNothing = errors.New("it is a symbolic link to a path that does not exist")
	errLinkLeadsOut  = errors.New("it is a symbolic link to a path outside the archive")
	errLinkCircle    = errors.New("its path has too many links, or links in a circle")
)

// place is a file, a folder or a symbolic link of a tree that is on no disk.
type place[P any] interface {
	comparable
	up() (P, bool)              // the folder it is in; the top is in none
	down(name string) (P, bool) // what a folder has under a name
	folder() bool
	target() string // of a link, "" for everything else
}

// follow gives what a path leads to from a folder, over symbolic links: as in the kernel, but that nothing is outside the tree. hops
// counts the links. With an error it gives the link whose target is wrong, or nothing when the path itself is.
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
