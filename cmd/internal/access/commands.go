// Package access implements the commands for users, tokens, credentials and contexts.
package access

import (
	"github.com/spf13/cobra"

	"kontiki/cmd/internal/cli"
)

// Commands returns the package's top-level commands. onNode implements kontiki token create --data.
func Commands(a *cli.App, onNode LocalTokenFunc) []*cobra.Command {
	return []*cobra.Command{newUser(a), newSSO(a), newTOTP(a), newToken(a, onNode), newCredential(a), newHostRights(a),
		newAudit(a), newContext(a), newLogin(a), newLogout(a)}
}
