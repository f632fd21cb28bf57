// Package rules applies rules to the requests of users: those of a version at the ingress, which are redirects, headers and who may use it;
// a project's maintenance; and those that a site brings in its files _redirects and _headers, on the node that serves it.
//
// Rules are made once of what the state or a file says, and then used by any number of requests at once.
package rules
