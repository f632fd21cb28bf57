// Package config parses Kontiki's YAML files: node settings, the CLI context, and the project file kontiki.yaml.
//
// Parsing is strict. An unknown key, a duplicate key or a value of the wrong type is an error that names the file, line
// and key. Keys that begin with "x-" are ignored at every level. The functions are stateless, read only the files they
// are given, and do not read the process environment.
package config
