package storage_test

func recoveryOperations() []bucketOperation { return nil }
