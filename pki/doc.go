// Package pki implements a Kontiki cluster's certificate authority (CA): the keys and certificates with which nodes
// authenticate each other, and the TLS configurations built from them.
//
// Every node certificate names one cluster and one node, in a URI SAN of the form kontiki://<cluster>/node/<node>. Both
// ends of a connection between nodes verify the chain to the cluster's CA and that name, so a certificate of another
// cluster or of the wrong node is rejected. Every node holds the CA's key, so any node can admit a new one; a joining
// node receives the key in the join response.
//
// Bundle and CA values are immutable. They and the TLS configurations that they return are safe for concurrent use.
package pki
