/** A name without a namespace is in "default". */
export function fullName(name: string): string {
  return name.includes("/") ? name : `default/${name}`;
}
