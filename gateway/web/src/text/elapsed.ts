// SPDX-License-Identifier: Apache-2.0

/** Returns the time between two others in its two largest units, such as "3m 20s". */
export function elapsed(from: string, to: string): string {
  const seconds = Math.max(Math.floor((Date.parse(to) - Date.parse(from)) / 1000), 0);
  const minutes = Math.floor(seconds / 60);
  const hours = Math.floor(minutes / 60);
  if (hours >= 24) return `${Math.floor(hours / 24)}d ${hours % 24}h`;
  if (hours > 0) return `${hours}h ${minutes % 60}m`;
  if (minutes > 0) return `${minutes}m ${seconds % 60}s`;
  return `${seconds}s`;
}
