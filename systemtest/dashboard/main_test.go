// Package dashboard tests the dashboard and single sign-on in a browser.
package dashboard

import (
	"testing"

	"kontiki/systemtest/harness"
)

func TestMain(m *testing.M) { harness.Main(m) }
