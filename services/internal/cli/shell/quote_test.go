package shell

import "testing"

func TestQuote(t *testing.T) {
	got := Quote("cat", "s3://b/p,a=1", "", "a b", "it's", "$HOME", "s3://b?a&b", "a\n")
	want := `cat s3://b/p,a=1 '' 'a b' 'it'\''s' '$HOME' 's3://b?a&b' 'a` + "\n'"
	if got != want {
		t.Errorf("command = %q, want %q", got, want)
	}
}
