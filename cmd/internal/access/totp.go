package access

import (
	"bufio"
	"context"
	"fmt"
	"os"
	"strings"

	"github.com/spf13/cobra"
	"golang.org/x/term"

	"kontiki/api"
	"kontiki/client"
	"kontiki/cmd/internal/cli"
	"kontiki/errs"
	"kontiki/internal/auth"
)

const totpInput = "\n\nWithout a terminal, the password and the code are read from standard input, one per line."

func newTOTP(a *cli.App) *cobra.Command {
	t := &totpCmd{app: a}
	sub := func(use, short, long string, run func(context.Context, *client.Client, []string) error) *cobra.Command {
		return &cobra.Command{Use: use, Short: short, Long: long, Args: cobra.NoArgs, RunE: a.WithClient(run)}
	}
	status := sub("status", "Show whether two-factor authentication is enabled", "", t.status)
	c := cli.Group("totp", "Manage your two-factor authentication", status.RunE, status,
		sub("enable", "Set up an authenticator app",
			"Shows a QR code for your authenticator app, asks for your password and a code from the app, and prints your recovery codes. Your dashboard sessions are signed out."+totpInput, t.enable),
		sub("recovery-codes", "Regenerate your recovery codes",
			"Prints new recovery codes. The previous ones stop working. Requires your password and a code from your authenticator app or a recovery code."+totpInput, t.regenerate),
		sub("disable", "Disable two-factor authentication",
			"Deletes your authenticator key and recovery codes. Requires your password and a code from your authenticator app or a recovery code."+totpInput, t.disable))
	c.Long = `With two-factor authentication, signing in requires a time-based one-time password (TOTP) from an authenticator app in addition to your password. Log in first with "kontiki login".`
	return c
}

type totpCmd struct {
	app   *cli.App
	lines *bufio.Scanner // standard input, unless it is a terminal
}

// ask reads one secret value.
func (t *totpCmd) ask(what string) (string, error) {
	if f, ok := t.app.In.(*os.File); ok && term.IsTerminal(int(f.Fd())) {
		b, err := t.app.Prompt(what)
		return string(b), err
	}
	if t.lines == nil {
		t.lines = bufio.NewScanner(t.app.In)
	}
	if !t.lines.Scan() {
		return "", cli.Usage("provide the password and the code on standard input, one per line", "the %s is missing", what)
	}
	return t.lines.Text(), nil
}

func (t *totpCmd) askBoth() (in api.TOTPConfirm, err error) {
	if in.Password, err = t.ask("password"); err == nil {
		in.Code, err = t.ask("authentication code")
	}
	return in, err
}

func (t *totpCmd) status(ctx context.Context, c *client.Client, _ []string) error {
	me, err := c.Me(ctx)
	switch {
	case err != nil:
		return err
	case !me.User:
		return errs.New(errs.Conflict, "the token %s does not belong to a user", me.Token).WithHint("sign in as a user: kontiki login")
	case t.app.JSON:
		return t.app.PrintJSON(struct {
			Enabled bool `json:"enabled"`
			Left    int  `json:"recovery_codes_left"`
		}{me.TOTP, me.RecoveryCodesLeft})
	case me.TOTP:
		_, err = fmt.Fprintf(t.app.Out, "Two-factor authentication is enabled for %s. Recovery codes left: %d\n", me.Name, me.RecoveryCodesLeft)
	default:
		_, err = fmt.Fprintf(t.app.Out, "Two-factor authentication is disabled for %s. To enable it: kontiki totp enable\n", me.Name)
	}
	return err
}

func (t *totpCmd) enable(ctx context.Context, c *client.Client, _ []string) error {
	key, err := c.NewTOTPKey(ctx)
	if err != nil {
		return err
	}
	if err := t.showKey(key); err != nil {
		return err
	}
	in, err := t.askBoth()
	for err == nil {
		var codes api.RecoveryCodes
		if codes, err = c.EnableTOTP(ctx, api.TOTPEnable{Password: in.Password, Secret: key.Secret, Code: in.Code}); err == nil {
			t.app.Say("Two-factor authentication is enabled.")
			return t.showCodes(codes)
		}
		e := errs.From(err)
		if !t.app.Terminal || e.Field != "code" && e.Field != "password" {
			return err
		}
		// Ask again, because running the command again would generate another key.
		t.app.Say("%s", e)
		in, err = t.askBoth()
	}
	return err
}

func (t *totpCmd) showKey(key api.TOTPKey) error {
	if t.app.JSON {
		return t.app.PrintJSON(key)
	}
	if t.app.Terminal {
		rows, err := auth.QRCode(key.URL)
		if err != nil {
			return err
		}
		fmt.Fprint(t.app.Err, "Scan this QR code with your authenticator app:\n\n", terminalQRCode(rows), "\n")
	}
	_, err := fmt.Fprintf(t.app.Err, "Setup key: %s\n", key.Secret)
	return err
}

// terminalQRCode draws two rows per line. It sets both colors, because many scanners cannot read light on dark.
func terminalQRCode(rows [][]bool) string {
	var b strings.Builder
	for y := 0; y < len(rows); y += 2 {
		b.WriteString("\x1b[30;107m")
		for x, top := range rows[y] {
			switch bottom := y+1 < len(rows) && rows[y+1][x]; {
			case top && bottom:
				b.WriteRune('█')
			case top:
				b.WriteRune('▀')
			case bottom:
				b.WriteRune('▄')
			default:
				b.WriteRune(' ')
			}
		}
		b.WriteString("\x1b[0m\n")
	}
	return b.String()
}

// showCodes prints the recovery codes, and nothing else, to standard output.
func (t *totpCmd) showCodes(codes api.RecoveryCodes) error {
	if t.app.JSON {
		return t.app.PrintJSON(codes)
	}
	t.app.Say("Store these recovery codes securely. Each works once, and they are shown only once:")
	_, err := fmt.Fprintln(t.app.Out, strings.Join(codes.Codes, "\n"))
	return err
}

func (t *totpCmd) regenerate(ctx context.Context, c *client.Client, _ []string) error {
	in, err := t.askBoth()
	if err != nil {
		return err
	}
	codes, err := c.RegenerateRecoveryCodes(ctx, in)
	if err != nil {
		return err
	}
	return t.showCodes(codes)
}

func (t *totpCmd) disable(ctx context.Context, c *client.Client, _ []string) error {
	in, err := t.askBoth()
	if err != nil {
		return err
	}
	if err := c.DisableTOTP(ctx, in); err != nil {
		return err
	}
	return t.app.Result(map[string]bool{"enabled": false}, "Two-factor authentication is disabled.")
}
