/** The modules, in the order in which they have run. */
export const order: string[] = [];
