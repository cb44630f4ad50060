// Package secure tests secured clusters of real processes. The tests follow infra/docs/security.md, and run
// the commands of infra/docs/recipes.md, while clients append and read. Package verify checks every record.
// They have the build tag system.
//
// Applications do not need this package; they use package sdk.
package secure
