// Package postgrestest gives tests PostgreSQL servers of their own, which are gone after the test, or are shared by the tests
// of a package, each of which has a database or a schema to itself. Those methods that take a test end it when something is
// missing.
package postgrestest
