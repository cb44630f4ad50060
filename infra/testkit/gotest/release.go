package gotest

// Release is the commit of the first release. `make check` lints the code that is new since.
const Release = "1d48396d13f1d81d89b2bdeda469bcfdf6f0d5ca"

// Released describes a release.
type Released struct {
	Commit string
	Level  int // The highest format level that it writes.
}

// Releases lists all releases, oldest first. `make test-upgrade` opens the stored data of each of them.
func Releases() []Released {
	return []Released{
		{Release, 1}, // 0.1.0
		{"b829839a91e43fad66d2f843679ddaa9396b11b9", 2}, // 0.2.0
		{"034ccfe50d9743feb9a0c90f2f9e76f6cea9f5da", 3}, // 0.3.0
		{"cf1d26c7368801215d03236642d60b01ee84cf0a", 4}, // 0.4.0
		{"243b44628b074de9da7ec8b2c262fc1dc50b9f9c", 5}, // 0.5.0
	}
}
