package storage_test

func replayOperations() []bucketOperation { return nil }
