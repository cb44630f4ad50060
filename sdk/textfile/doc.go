// Package textfile reads the text files that users write: configuration, tokens, certificates, keys and rules.
//
// Editors and shells on Windows save such files with a byte order mark, often in UTF-16. Every such file is read
// here, so that the server, the command line and the SDK accept the same forms. The package is not for the data of
// records, which is never decoded.
//
// Applications do not need this package; they use package sdk.
package textfile
