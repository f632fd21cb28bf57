package server

import (
	"testing"

	"kontiki/cmd/internal/cli"
	"kontiki/cmd/internal/cli/clitest"
)

func TestReachable(t *testing.T) {
	for listen, want := range map[string]string{":7400": "h:7400", "0.0.0.0:7400": "h:7400", "[::]:1": "h:1", "10.0.0.1:7400": "10.0.0.1:7400", "rubbish": "rubbish"} {
		if got := reachable(listen, "h"); got != want {
			t.Errorf("%s is reached at %s, want %s", listen, got, want)
		}
	}
}

func TestJoinTokenFileIsDecoded(t *testing.T) {
	const secret = "seven green bottlés"
	for encoding, content := range clitest.SavedAs(secret) {
		if token, err := (&joinCmd{app: &cli.App{}, tokenFile: clitest.WriteFile(t, "secret", content)}).token(); err != nil || token != secret {
			t.Errorf("%s: the join token is %q: %v", encoding, token, err)
		}
	}
}
