// Package postgrestest provides PostgreSQL servers for tests: private ones that are removed after the test, or a shared
// one in which each test has its own database or schema. Methods that take a testing.TB fail the test on error.
package postgrestest
