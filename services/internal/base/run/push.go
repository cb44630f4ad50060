package run

import "github.com/spf13/pflag"

// AllowLocalPushes lets a development server push to loopback, unless other machines can reach it or --push-allow is set.
func (c *Config) AllowLocalPushes(flags *pflag.FlagSet) {
	if c.PushAllow == nil && !flags.Changed("push-allow") && checkAddress(c.Listen, false) == nil {
		_ = flags.Set("push-allow", "localhost,127.0.0.0/8,::1") // The value is valid.
	}
}
