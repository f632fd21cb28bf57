// Package upgrade replaces the binary that runs a node by another one, restarts the node, and puts the earlier binary back when the node does not
// serve with the new one.
//
// A binary is only ever replaced by a rename, so at each moment there is a whole one at its path.
package upgrade
