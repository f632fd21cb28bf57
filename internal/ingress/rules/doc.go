// Package rules applies request rules: a deployment's redirects, headers and access rules and a project's maintenance
// mode at the ingress, and a static site's _redirects, _headers and netlify.toml on the node that serves it.
//
// Rules are compiled once and are then safe for concurrent use.
package rules
