// Package network connects the containers of a project across nodes; docs/design/network.md explains how.
//
// PlanFor computes a node's routes, rules and names from the state. Manager keeps the node's network containers running
// and hands them the plan through a shared directory. Package router applies it.
package network
