// Package member manages a node's membership in the cluster: admitting new nodes, rejecting removed ones, following
// address changes, detecting a node that runs twice, and raising the cluster's level after an upgrade.
//
// All types are safe for concurrent use, and their exported fields are required.
package member
