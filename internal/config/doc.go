// Package config reads what people write in YAML: a node's settings, the command line's context, and the project file
// kontiki.yaml.
//
// All of it is read strictly. A key that nobody reads, a key that stands twice, a value of the wrong kind is an error
// that names file, line and key. Keys that begin with "x-" are the user's own, at every level. The functions keep no
// state, read no files but those they are told to, and ask no environment.
package config
