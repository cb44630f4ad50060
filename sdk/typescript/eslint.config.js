import typescript from "typescript-eslint";

export default [
  { ignores: ["src/gen"] },
  ...typescript.configs.recommendedTypeChecked,
  { languageOptions: { parserOptions: { projectService: true } } },
];
