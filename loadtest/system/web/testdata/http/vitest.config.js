export default {
  cacheDir: ".cache", // Other runs share node_modules.
  test: {
    include: ["conformance.js"],
    testNamePattern: /^(?!\s*Fork - )/,
    // The defaults of a few seconds are shorter than a long poll, and too short for a busy machine.
    testTimeout: 120_000,
    hookTimeout: 300_000,
  },
};
