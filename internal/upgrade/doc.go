// Package upgrade implements kontiki upgrade. It finds this machine's node, checks that an upgrade is safe, replaces the
// binary, restarts the node, and restores the previous binary if the node does not become ready.
//
// The binary is only replaced by a rename, so its path always holds a complete file.
package upgrade
